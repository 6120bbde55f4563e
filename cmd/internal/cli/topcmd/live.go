package topcmd

import (
	"context"
	"fmt"
	"os"
	"os/signal"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/gdamore/tcell/v3"
	"github.com/spf13/cobra"

	"holdfast/cmd/internal/cli/exit"
	"holdfast/cmd/internal/cli/interrupt"
	"holdfast/cmd/internal/cli/remote"
	"holdfast/cmd/internal/cli/tty"
	"holdfast/engine/cluster"
)

// minRefresh is the least time between two queries. It grows after a slow one.
const minRefresh = 500 * time.Millisecond

// A display is the live view. Only the goroutine in run touches the model.
type display struct {
	term   *terminal
	client *cluster.Client
	line   *remote.OutageReporter
	model  *model
	rates  *rateCounter
	color  bool
	every  time.Duration

	leaderOf leaderAsker

	queries   chan query
	answers   chan response
	fetching  bool
	fetchedAt time.Time // when the last look came back
	moved     bool      // events came since

	unwatch context.CancelFunc
	watched string
}

// DrawHook is called before each frame, for tests.
var DrawHook = func(view int) {}

func runLive(cmd *cobra.Command, f *options, term *terminal) error {
	servers, err := remote.Servers(cmd)
	if err != nil {
		return err
	}
	messages := &lastMessage{}
	line := &remote.OutageReporter{W: messages}
	defer cmd.SetErr(cmd.ErrOrStderr())
	cmd.SetErr(messages) // warnings go to the status line
	client, closeClient, err := remote.DialReporting(cmd, line)
	if err != nil {
		return err
	}
	defer closeClient()
	ctx, _, stop := interrupt.Notify(cmd.Context())
	defer stop()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	s := &display{
		term: term, client: client, line: line, model: newModel(f), rates: newRateCounter(time.Now()),
		color: os.Getenv("NO_COLOR") == "", every: f.interval,
		leaderOf: func(ctx context.Context, address string) (*cluster.ClusterStatus, error) {
			return remote.ServerStatus(cmd, ctx, address, cluster.ClusterStatusOptions{})
		},
		queries: make(chan query, 1), answers: make(chan response, 1),
	}
	s.model.line.server = servers
	if err := term.Init(); err != nil {
		return terminalGone(err)
	}
	done := make(chan error, 1)
	go func() { done <- s.run(ctx, messages) }()
	select {
	case err := <-done:
		return terminalGone(err)
	case <-ctx.Done():
	}
	select {
	case <-done:
	case <-time.After(time.Second): // the terminal accepts no output
		term.restoreModes()
	}
	return nil
}

// lastMessage keeps the latest diagnostic message for the status line.
type lastMessage struct {
	mu    sync.Mutex
	text  string
	since time.Time
}

// Write implements io.Writer.
func (n *lastMessage) Write(p []byte) (int, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.text, n.since = strings.TrimSpace(strings.TrimPrefix(string(p), "holdfast: ")), time.Now()
	return len(p), nil
}

func (n *lastMessage) now(line *remote.OutageReporter, server string) connStatus {
	lost := line.IsDown()
	n.mu.Lock()
	defer n.mu.Unlock()
	return connStatus{server: server, lost: lost, text: n.text, since: n.since}
}

// spawn starts a goroutine that restores the terminal before a panic is printed.
func (s *display) spawn(fn func()) {
	go func() {
		defer func() {
			if r := recover(); r != nil {
				s.term.Fini()
				panic(r)
			}
		}()
		fn()
	}()
}

func (s *display) run(ctx context.Context, messages *lastMessage) error {
	defer s.term.Fini()
	signals := make(chan os.Signal, 8)
	for _, sig := range []os.Signal{tty.Continue, tty.Suspend} {
		if sig != nil && !signal.Ignored(sig) {
			signal.Notify(signals, sig)
		}
	}
	defer signal.Stop(signals)
	s.spawn(func() { s.serveQueries(ctx) })
	tick := time.NewTicker(250 * time.Millisecond)
	defer tick.Stop()
	for {
		s.watch(ctx)
		s.model.line = messages.now(s.line, s.model.line.server)
		s.draw()
		s.fetch()
		select {
		case <-ctx.Done():
			return nil
		case sig := <-signals:
			if err := s.term.handleSignal(sig); err != nil {
				return err
			}
		case event := <-s.term.EventQ():
			if err, ok := event.(*tcell.EventError); ok {
				return err
			}
			if key, ok := event.(*tcell.EventKey); ok && slices.ContainsFunc(keysOf(key), s.handleKey) {
				return nil
			}
		case a := <-s.answers:
			s.fetching, s.fetchedAt = false, time.Now()
			s.model.take(a)
		case <-s.rates.poke:
			s.moved = true
		case <-tick.C:
		}
	}
}

func terminalGone(err error) error {
	if err == nil {
		return nil
	}
	return exit.WithCode(exit.Signal+int(syscall.SIGHUP), fmt.Errorf("the terminal was closed: %w", err))
}

func (s *display) handleKey(k keypress) (quit bool) {
	switch k.name {
	case "redraw":
		s.term.Sync()
	case "suspend": // raw mode does not signal the foreground group itself
		tty.SuspendGroup()
	default:
		return s.model.key(k)
	}
	return false
}

func (s *display) draw() {
	DrawHook(int(s.model.view))
	now := time.Now()
	s.model.rate = s.rates.rate(now)
	s.model.draw(s.term, now, s.color)
	s.term.Show()
}

// fetch asks the service if it is time to.
func (s *display) fetch() {
	if s.fetching {
		return
	}
	q, since := s.model.query(), time.Since(s.fetchedAt)
	had := s.model.answer.query
	due := s.every
	switch {
	case s.model.fault != "":
		due = minRefresh
	case !s.model.current() || q.detail != had.detail || q.places > had.places, q.sort == byName && q.rows != had.rows:
		due = 0
	case s.moved:
		due = max(minRefresh, 5*s.model.answer.took)
	}
	if since < due {
		return
	}
	s.moved, s.fetching, s.model.asked = false, true, time.Now()
	s.queries <- q
}

func (s *display) serveQueries(ctx context.Context) {
	for {
		select {
		case q := <-s.queries:
			a := q.fetch(ctx, s.client, s.leaderOf)
			if ctx.Err() == nil {
				s.answers <- a
			}
		case <-ctx.Done():
			return
		}
	}
}

// watch counts the events of the prefix that is shown.
func (s *display) watch(ctx context.Context) {
	if s.unwatch != nil && s.watched == s.model.prefix {
		return
	}
	if s.unwatch != nil {
		s.unwatch()
	}
	s.rates.reset(time.Now())
	ctx, s.unwatch = context.WithCancel(ctx)
	s.watched = s.model.prefix
	prefix := s.watched
	s.spawn(func() { s.rates.follow(ctx, s.client, prefix) })
}
