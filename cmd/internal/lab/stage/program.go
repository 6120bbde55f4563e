package stage

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"time"

	"holdfast"
	"holdfast/cmd/internal/foreign"
	"holdfast/engine/cluster"
	"holdfast/fence"
)

// RunWorker is the program of a worker: it reads words from in, one a line,
// and writes a [Said] a line to out. It ends when in ends, giving back what it
// holds, or when ctx does; a word that does not fit, or fails, is answered
// with [SaidError] and changes nothing. It returns an error if it could not
// begin, after saying so. system is where the spec's Apart is, or nil.
func RunWorker(ctx context.Context, spec WorkerSpec, system *foreign.System, in io.Reader, out io.Writer) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	words := make(chan string)
	go func() {
		defer close(words)
		lines := bufio.NewScanner(in)
		for lines.Scan() {
			select {
			case words <- lines.Text():
			case <-ctx.Done():
				return
			}
		}
	}()
	to := json.NewEncoder(out)
	return perform(ctx, spec, surroundings{
		system: system,
		out:    func(s Said) { _ = to.Encode(s) }, // whoever listened is gone, and in ends too
	}, words)
}

// surroundings are what differs between a worker with a process of its own and
// one without.
type surroundings struct {
	out    func(Said)      // never called by two goroutines at once
	system *foreign.System // nil: our own server
	still  *stillness      // nil: the kernel makes the whole process stand still
	clock  func() time.Duration
	dial   func(ctx context.Context, network, address string) (net.Conn, error)
}

// held is the lock that a worker has: a *holdfast.Grant, or, on a lock system
// without tokens, a *holdfast.Hold.
type held interface {
	Context() context.Context
	Cause() *holdfast.Lost
	Err() error
	Deadline() time.Duration
	Release(ctx context.Context, opts ...holdfast.ReleaseOption) error
}

// tokenOf is the zero Token for a lock without one.
func tokenOf(lock held) fence.Token {
	if g, ok := lock.(*holdfast.Grant); ok {
		return g.Token()
	}
	return fence.Token{}
}

// A program is the worker that holds the lock and writes. It does as it is
// told and nothing to protect itself: between the look and the write there is
// nothing, as in most programs.
type program struct {
	spec   WorkerSpec
	ledger *Ledger
	fenced *holdfast.FencedLocker // nil: the lock system has no tokens
	client *cluster.Client        // nil unless the lock is on a Holdfast server
	plain  *holdfast.EfficiencyLocker
	words  <-chan string
	around surroundings

	// Only the loop touches these.
	value     string
	acquiring *acquiring // nil: it does not wait
	grant     held       // nil: it holds nothing, and has lost nothing
	basis     int64      // the last line that it knows
	balance   int        // the card's balance as of basis
	poised    *Line      // the write before which it stands

	mu    sync.Mutex  // orders what is said; guards token
	token fence.Token // what it believes to hold
}

// acquiring is one acquire that is under way.
type acquiring struct {
	cancel context.CancelFunc
	queued <-chan struct{} // nil: that was said
	done   chan acquired
	gaveUp bool // a release was asked for meanwhile
}

// acquired is what came of it.
type acquired struct {
	grant   held
	basis   int64
	balance int
	took    time.Duration
	err     error
}

// perform opens what the worker needs, and does the words until they end.
func perform(ctx context.Context, spec WorkerSpec, around surroundings, words <-chan string) (err error) {
	p := &program{spec: spec, value: spec.Value, words: words, around: around}
	defer func() {
		if err != nil {
			p.say(Said{Event: SaidError, Text: err.Error()})
		}
	}()
	if err := spec.check(); err != nil {
		return err
	}
	if p.ledger, err = OpenLedger(ctx, spec.Ledger, spec.Lock); err != nil {
		return err
	}
	defer p.ledger.Close()
	leave, err := p.connect(ctx)
	if err != nil {
		return err
	}
	defer func() {
		if around.still.dead() {
			go leave() // it reaches nobody any more
			return
		}
		leave()
	}()
	p.loop(ctx)
	return nil
}

// connect opens the lock system. What leave cannot give back ends with its TTL.
func (p *program) connect(ctx context.Context) (leave func(), err error) {
	label := "worker " + p.spec.Name
	if p.spec.LockFile != "" {
		return func() {}, nil
	}
	if p.spec.Redlock != "" {
		if p.around.system, err = foreign.Parse("redlock://"+p.spec.Redlock, nil); err != nil {
			return nil, err
		}
	}
	if p.around.system != nil {
		line, err := p.around.system.Apart(p.spec.Apart).Open(ctx, &holdfast.Options{TTL: p.spec.TTL, Label: label, Clock: p.around.clock, OnPulse: p.pulse})
		if err != nil {
			return nil, err
		}
		leave = func() { _ = line.Close(context.WithoutCancel(ctx)) }
		if p.fenced, p.plain = line.Fenced, line.Efficiency; p.fenced == nil && p.spec.Fencing != Never {
			leave()
			return nil, fmt.Errorf("%s has no fencing tokens for a gate to check", p.around.system.Name)
		}
		return leave, nil
	}
	o := &cluster.Options{TTL: p.spec.TTL, Label: label, Clock: p.around.clock, OnPulse: p.pulse, Dialer: p.around.dial}
	if p.spec.KeepaliveInterval != 0 {
		// By default the timeout would shrink with the interval.
		o.KeepaliveInterval, o.CallTimeout = p.spec.KeepaliveInterval, p.spec.TTL/6
	}
	client, err := cluster.Dial(ctx, p.spec.Server, o)
	if err != nil {
		return nil, err
	}
	p.client, p.fenced = client, client.Locker()
	return func() { _ = client.Close(context.WithoutCancel(ctx)) }, nil
}

func (p *program) loop(ctx context.Context) {
	p.say(Said{Event: SaidReady})
	for {
		var queued <-chan struct{}
		var done chan acquired
		if p.acquiring != nil {
			queued, done = p.acquiring.queued, p.acquiring.done
		}
		select {
		case word, ok := <-p.words:
			if !ok || !p.around.still.pass(ctx) {
				return
			}
			p.do(ctx, word)
		case <-queued:
			p.acquiring.queued = nil
			p.say(Said{Event: SaidQueued})
		case r := <-done:
			p.answered(ctx, r)
		case <-ctx.Done():
			return
		}
	}
}

// say tells one thing. What is told of the lock is in step with the token that
// pulses carry.
func (p *program) say(s Said) {
	if !p.around.still.enter() {
		return
	}
	defer p.around.still.leave()
	p.mu.Lock()
	defer p.mu.Unlock()
	switch s.Event {
	case SaidAcquired:
		p.token = s.Token
	case SaidLost, SaidReleased:
		if p.token == s.Token {
			p.token = fence.Token{}
		}
	case SaidPulse:
		s.Token = p.token
	}
	s.Text, s.Summary = clip(s.Text), clip(s.Summary)
	p.around.out(s)
}

// maxText is the longest text that a worker says, in bytes.
const maxText = 4096

func clip(s string) string {
	if len(s) > maxText {
		return s[:maxText] + "…"
	}
	return s
}

func (p *program) complain(format string, args ...any) {
	p.say(Said{Event: SaidError, Text: fmt.Sprintf(format, args...)})
}

func (p *program) pulse(i holdfast.PulseInfo) {
	if i.Err == nil {
		p.say(Said{Event: SaidPulse, Left: i.Left})
	}
}

// acquire starts an acquire; the loop hears of its end.
func (p *program) acquire(ctx context.Context) {
	ctx, cancel := context.WithCancel(ctx)
	queued := make(chan struct{}, 1)
	a := &acquiring{cancel: cancel, queued: queued, done: make(chan acquired, 1)}
	p.acquiring = a
	go func() { a.done <- p.wait(ctx, queued) }()
}

// wait waits for the lock, with the gate armed, and then reads the ledger, in
// this order: nobody with an older token writes after the read.
func (p *program) wait(ctx context.Context, queued chan<- struct{}) acquired {
	start := time.Now()
	grant, err := p.take(ctx, queued)
	if err != nil {
		return acquired{err: err}
	}
	took := time.Since(start)
	basis, err := p.ledger.Last(ctx)
	if err != nil {
		return acquired{err: errors.Join(err, grant.Release(ctx))}
	}
	balance, err := p.readBalance(ctx)
	if err != nil {
		return acquired{err: errors.Join(err, grant.Release(ctx))}
	}
	return acquired{grant: grant, basis: basis, balance: balance, took: took}
}

func (p *program) take(ctx context.Context, queued chan<- struct{}) (lock held, err error) {
	if p.spec.LockFile != "" {
		return p.createLockFile(ctx, queued)
	}
	if p.fenced == nil {
		lock, err = p.plain.Acquire(ctx, p.spec.Lock, holdfast.Queued(queued), holdfast.UntilClose())
	} else {
		opts := []holdfast.AcquireOption{holdfast.Queued(queued), holdfast.UntilClose()}
		if p.spec.Fencing != Never {
			opts = append(opts, holdfast.Arm(p.ledger.Gate()))
		}
		lock, err = p.fenced.Acquire(ctx, p.spec.Lock, opts...)
	}
	if err != nil {
		return nil, err // no nil pointer in the interface
	}
	return lock, nil
}

// answered takes the end of an acquire.
func (p *program) answered(ctx context.Context, r acquired) {
	a := p.acquiring
	p.acquiring = nil
	a.cancel()
	select {
	case <-a.queued: // both came at once
		p.say(Said{Event: SaidQueued})
	default:
	}
	if r.err != nil {
		if a.gaveUp {
			p.say(Said{Event: SaidGaveUp})
			return
		}
		p.say(Said{Event: SaidError, Text: r.err.Error(), Summary: "it gave up waiting for the lock, because " + reason(r.err)})
		p.say(Said{Event: SaidGaveUp, Text: r.err.Error()})
		return
	}
	p.grant, p.basis, p.balance = r.grant, r.basis, r.balance
	token := tokenOf(r.grant)
	s := Said{Event: SaidAcquired, Token: token, Took: r.took, Left: r.grant.Deadline(), Line: r.basis}
	if p.spec.Fencing != Never {
		s.Mark = token.Number // it was armed with it just now
	}
	p.say(s)
	grant := r.grant
	context.AfterFunc(grant.Context(), func() {
		if loss := grant.Cause(); loss != nil {
			p.say(Said{Event: SaidLost, Token: token, Text: loss.Error()})
		}
	})
	if a.gaveUp { // granted at the moment at which it gave up
		p.release(ctx)
	}
}
