package runcmd

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"holdfast"
	"holdfast/driver"
	"holdfast/elect"
	"holdfast/engine/cluster"
	"holdfast/internal/cli/diag"
	"holdfast/internal/cli/exit"
	"holdfast/internal/cli/interrupt"
	"holdfast/internal/cli/output"
	"holdfast/internal/cli/remote"
	"holdfast/internal/foreign"
	"holdfast/internal/supervise"
	"holdfast/internal/tty"
)

// An electRequest is what the command line of elect asks for.
type electRequest struct {
	guarded
	flags electFlags
	path  string // of the command
}

// An electRun is one process that stands.
type electRun struct {
	*electRequest
	tell    *diag.AsyncWriter
	renewed chan struct{} // gets a value after each renewal
	began   time.Time
	cancel  context.CancelFunc // stands no more
	client  *cluster.Client    // set before the first time in office; nil on another lock system

	mu      sync.Mutex
	elector candidate          // nil until a server was found
	why     error              // none was found
	stood   bool               // in office or in the queue, at some time; see hasStood
	denied  error              // another lock system never let it in
	wrapper *supervise.Wrapper // of the command that runs; nil if none does
	ending  syscall.Signal     // asked this process to end; 0: none did
}

// A candidate is an elector of either species.
type candidate interface {
	Standing() elect.Standing
	Check() error
}

// run stands until a signal, or the command's end, says that it is enough.
func (r *electRequest) run(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	e := &electRun{
		electRequest: r, tell: diag.NewAsyncWriter(os.Stderr), renewed: make(chan struct{}, 1),
		began: time.Now(), cancel: cancel, why: errors.New("no server was found yet"),
	}
	defer e.tell.Close()
	r.tlsSay.become(e.tell.Printf)
	if r.flags.health != "" {
		if err := e.serveHealth(r.flags.health); err != nil {
			return err
		}
	}
	caught := &supervise.Wrapper{}
	caught.Catch()
	go e.dispatch(caught.Signals)
	if r.system != nil {
		return e.standForeign(ctx)
	}
	line := &remote.OutageReporter{W: e.tell}
	client, err := dialled(ctx, e, func() (*cluster.Client, error) {
		return r.guarded.connect(ctx, e.renewed, slog.DiscardHandler, line.Dial)
	})
	if err != nil {
		return e.result(err)
	}
	defer func() { _ = client.Close(context.Background()) }()
	defer line.Stop()
	e.client = client
	o := e.options()
	o.Board, o.Value, o.Prefer = client.Board(), r.value, r.flags.prefer
	return e.stand(ctx, client.Locker(), o)
}

// options are those of every candidate.
func (r *electRun) options() *elect.Options {
	return &elect.Options{
		Rest: r.flags.rest, Tolerance: 2 * r.guarded.options.TTL, StopOnReturn: r.flags.stopOnSuccess, StopOnFailure: r.flags.stopOnFailure,
		Logger: slog.New(diag.Handler{Printf: (&onceSay{tell: r.tell.Printf}).say}),
	}
}

// standForeign stands on another lock system than our own server.
func (r *electRun) standForeign(ctx context.Context) error {
	line, err := dialled(ctx, r, func() (*foreign.Line, error) { return r.connectForeign(ctx, r.renewed, slog.DiscardHandler) })
	if err != nil {
		return r.result(err)
	}
	defer func() { _ = line.Close(context.Background()) }()
	o := r.options()
	o.Logger = slog.New(awayHandler{diag.Handler{Printf: (&onceSay{tell: r.tell.Printf}).say}, r})
	if line.Fenced != nil {
		return r.stand(ctx, line.Fenced, o)
	}
	elector, err := elect.NewEfficiencyElector(line.Efficiency, r.name, o)
	if err != nil {
		return exit.WithCode(exit.Usage, exit.Explain(err))
	}
	r.stands(elector)
	return r.result(elector.Run(ctx, func(ctx context.Context, h *holdfast.Hold) error { return r.office(ctx, h) }))
}

// stand stands where there are tokens.
func (r *electRun) stand(ctx context.Context, locker *holdfast.FencedLocker, o *elect.Options) error {
	elector, err := elect.New(locker, r.name, o)
	if err != nil {
		return exit.WithCode(exit.Usage, exit.Explain(err))
	}
	r.stands(elector)
	return r.result(elector.Run(ctx, func(ctx context.Context, g *holdfast.Grant) error { return r.office(ctx, g) }))
}

// stands has probes ask the elector.
func (r *electRun) stands(c candidate) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.elector = c
}

// hasStood reports whether this candidate was ever in office or in the queue. It is
// asked after each try that failed, before the next one.
func (r *electRun) hasStood() bool {
	now, _ := r.standing()
	r.mu.Lock()
	defer r.mu.Unlock()
	r.stood = r.stood || now.Stands() || now.Offices > 0
	return r.stood
}

// deny ends a candidate that never stood: a wrong password is not put right by
// asking again.
func (r *electRun) deny(err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.denied = err
	r.cancel()
}

// result turns the end of standing into the program's own.
func (r *electRun) result(err error) error {
	r.mu.Lock()
	ending, denied := r.ending, r.denied
	r.mu.Unlock()
	switch {
	case err == nil || ending != 0:
		return nil
	case denied != nil:
		return denied
	case errors.Is(err, holdfast.ErrInvalid), errors.Is(err, holdfast.ErrUnsupported):
		return exit.WithCode(exit.Usage, exit.Explain(err))
	}
	return err
}

// dialPause spaces the searches for a server before the first was found.
const dialPause = time.Second

// dialled finds a server, however long that takes: a machine that starts before
// the service must not have to be told to try again.
func dialled[C any](ctx context.Context, r *electRun, connect func() (C, error)) (C, error) {
	once := onceSay{tell: r.tell.Printf}
	for {
		client, err := connect()
		if err == nil || ctx.Err() != nil || exit.Code(err) != exit.Unreachable {
			return client, err
		}
		once.say("%s; trying again until one answers", exit.Message(err))
		r.mu.Lock()
		r.why = err
		r.mu.Unlock()
		interrupt.Sleep(ctx, dialPause)
	}
}

// standing is how this candidate stands, and the error of its check.
func (r *electRun) standing() (elect.Standing, error) {
	r.mu.Lock()
	elector, why := r.elector, r.why
	r.mu.Unlock()
	if elector == nil {
		out := time.Since(r.began)
		return elect.Standing{State: elect.Asking, For: out, Out: out, Why: why}, why
	}
	return elector.Standing(), elector.Check()
}

// dispatch hands signals to the command that runs, and ends the process if they
// ask for it.
func (r *electRun) dispatch(signals <-chan os.Signal) {
	for s := range signals {
		r.mu.Lock()
		w := r.wrapper
		switch s {
		case unix.SIGHUP, unix.SIGINT, unix.SIGQUIT, unix.SIGTERM:
			r.ending = s.(syscall.Signal)
			if w == nil {
				r.cancel()
			}
		}
		r.mu.Unlock()
		switch {
		case w != nil:
			select {
			case w.Signals <- s:
			default: // it does not take them
			}
		case s == unix.SIGTSTP:
			tty.StopSelf()
		}
	}
}

// errEnding: this process was asked to end.
var errEnding = errors.New("asked to end")

// start makes w the command that runs, unless this process is to end.
func (r *electRun) start(w *supervise.Wrapper) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.ending != 0 {
		return false
	}
	r.wrapper = w
	return true
}

// ended notes that no command runs, and reports whether this process is to end:
// a signal asked for it, or somebody at the terminal, whose Ctrl-C reaches the
// command alone.
func (r *electRun) ended(w *supervise.Wrapper) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.wrapper = nil
	if w.WantTTY && w.Exited != nil && w.End.Lost == nil {
		switch s := syscall.Signal(w.Exited.Signal); s {
		case unix.SIGINT, unix.SIGQUIT:
			r.ending = s
		}
	}
	if r.ending != 0 {
		r.cancel()
	}
	return r.ending != 0
}

// tenure is what the wrapper must know of a time in office: the lease is the
// grant's, and the command is also ended when the office is to be handed over.
type tenure struct {
	heldLock
	ctx context.Context
}

// Context implements lease.
func (t tenure) Context() context.Context { return t.ctx }

// office runs the command for one time in office.
func (r *electRun) office(ctx context.Context, lock heldLock) error {
	env, err := r.environment(r.client, lock)
	if err != nil {
		return err
	}
	w := &supervise.Wrapper{
		Cmd:   supervise.Command{Path: r.path, Argv: r.argv, Env: env, Grace: r.grace},
		Lease: tenure{lock, ctx}, Renewed: r.renewed, Again: true, Say: r.tell.Printf,
		Signals: make(chan os.Signal, 32),
	}
	if !r.start(w) {
		return errEnding
	}
	token := "without a token"
	if grant, fenced := lock.(*holdfast.Grant); fenced {
		token = "token " + output.Number(grant.Token().Number)
	}
	r.tell.Printf("in office in election %q, %s: starting %s", r.name, token, output.Printable(r.argv[0]))
	end := w.Run()
	ending := r.ended(w)
	w.ReportSurvivors(end)
	switch {
	case ending:
		return errEnding
	case end.Err != nil:
		r.tell.Printf("%s", exit.Message(end.Err))
		code := exit.Failure
		if e, ok := errors.AsType[*supervise.ExecError](end.Err); ok {
			code = e.ExitCode()
		}
		return exit.WithCode(code, exit.ErrSilent)
	case end.Lost != nil:
		r.tell.Printf("left office; standing again")
		// The lease may have been renewed after all, but the command is gone.
		return fmt.Errorf("%w: %w", holdfast.ErrLost, end.Lost)
	case end.Code != 0:
		r.tell.Printf("the command ended with exit code %d", end.Code)
		return exit.WithCode(end.Code, exit.ErrSilent)
	}
	r.tell.Printf("the command ended with exit code 0")
	return nil
}

// A onceSay leaves out what it said last.
type onceSay struct {
	mu   sync.Mutex
	last string
	tell func(format string, args ...any)
}

func (o *onceSay) say(format string, args ...any) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if text := fmt.Sprintf(format, args...); text != o.last {
		o.last = text
		o.tell("%s", text)
	}
}

// awayHandler is a diag.Handler that names another lock system when that does not
// answer, or does not let a candidate in.
type awayHandler struct {
	diag.Handler
	run *electRun
}

// Handle implements slog.Handler.
func (h awayHandler) Handle(ctx context.Context, r slog.Record) error {
	var failed error
	r.Attrs(func(a slog.Attr) bool {
		if err, ok := a.Value.Any().(error); ok {
			failed = err
		}
		return true
	})
	stood := h.run.hasStood()
	switch driver.KindOf(failed) {
	case driver.Unavailable:
		h.Printf("%s; trying again until it does", exit.Message(remote.EngineError(h.run.system, failed)))
	case driver.Denied:
		err := remote.EngineError(h.run.system, failed)
		if !stood {
			h.run.deny(err)
			return nil
		}
		h.Printf("%s; trying again", exit.Message(err))
	default:
		return h.Handler.Handle(ctx, r)
	}
	return nil
}

// WithAttrs changes nothing.
func (h awayHandler) WithAttrs([]slog.Attr) slog.Handler { return h }
