//go:build integration && linux

package conformance

import (
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"io"
	"log"
	"os"
	"strconv"
	"strings"
	"sync"
	"time"

	"holdfast"
	"holdfast/elect"
	"holdfast/engine/cluster"
	"holdfast/engine/pglock"
	"holdfast/fence"
	"holdfast/gate/httpgate"
	"holdfast/gate/sqlgate"
	"holdfast/internal/client/locker"
)

// adapterVariable makes the test binary act as the Go client's adapter.
const adapterVariable = "HOLDFAST_TEST_ADAPTER"

// runTimingVariable gives that adapter the timing of holdfast run. The other clients have no
// such setting.
const runTimingVariable = "HOLDFAST_TEST_RUN_TIMING"

type goAdapter struct {
	options cluster.Options

	mu     sync.Mutex
	client *cluster.Client // nil on the engine
	locker *holdfast.FencedLocker
	pools  map[string]*sql.DB
	gates  map[[2]string]holdfast.Gate // by URL and lock
}

func runGoAdapter() {
	ttlMs, err := strconv.Atoi(os.Args[1])
	if err != nil {
		log.Fatal(err)
	}
	a := &goAdapter{options: cluster.Options{TTL: milliseconds(ttlMs), Label: os.Args[2]}}
	a.pools = map[string]*sql.DB{}
	a.gates = map[[2]string]holdfast.Gate{}
	if os.Getenv(runTimingVariable) != "" {
		timing, _, err := holdfast.RunTiming(a.options.TTL, 0)
		if err != nil {
			log.Fatal(err)
		}
		a.options.Margin, a.options.KeepaliveInterval = timing.Margin, timing.KeepaliveInterval
	}
	if os.Getenv(engineVariable) != "" {
		_, _ = a.dial() // Connect waits out no outage, so a program calls it at its start. Each call repeats a failed one.
	}
	inboxes, cancels := map[int]chan command{}, map[int]context.CancelFunc{}
	emit(event{Event: "ready"}, nil)
	for input := json.NewDecoder(os.Stdin); ; {
		var c command
		if err := input.Decode(&c); err == io.EOF {
			return
		} else if err != nil {
			log.Fatal(err)
		}
		switch c.Op {
		case "acquire", "job":
			ctx, cancel := context.WithCancel(context.Background())
			inboxes[c.ID], cancels[c.ID] = make(chan command, 4), cancel
			switch {
			case c.Locks != nil:
				go a.holdSet(ctx, c, inboxes[c.ID])
			case c.Function || c.Op == "job":
				go a.holdInFunction(ctx, c, inboxes[c.ID])
			default:
				go a.hold(ctx, c, inboxes[c.ID])
			}
		case "campaign":
			inboxes[c.ID] = make(chan command, 4)
			go a.campaign(c, inboxes[c.ID])
		case "inspect":
			go a.inspect(c)
		case "abandon":
			cancels[c.ID]()
		case "shutdown":
			go a.shutDown(c)
		case "close":
			_ = a.close() // the test checks that the session ends
			return
		default:
			inboxes[c.ID] <- c
		}
	}
}

func milliseconds(n int) time.Duration { return time.Duration(n) * time.Millisecond }

// dial connects on first use, as the other clients do.
func (a *goAdapter) dial() (_ *holdfast.FencedLocker, err error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.locker != nil {
		return a.locker, nil
	}
	if address := os.Getenv(engineVariable); address != "" {
		o := a.options
		options := holdfast.Options{TTL: o.TTL, Margin: o.Margin, KeepaliveInterval: o.KeepaliveInterval, Label: o.Label}
		a.locker, err = pglock.Connect(context.Background(), address, &pglock.Options{Options: options})
	} else if a.client, err = cluster.DialEnv(context.Background(), &a.options); err == nil {
		a.locker = a.client.Locker()
	}
	return a.locker, err
}

func (a *goAdapter) close() error {
	l, err := a.dial()
	switch {
	case err != nil:
		return err
	case a.client != nil:
		return a.client.Close(context.Background())
	}
	return l.Close(context.Background())
}

func (a *goAdapter) gate(url, lock string) (holdfast.Gate, error) {
	if strings.HasPrefix(url, "http") {
		return httpgate.NewRemote(httpgate.RemoteConfig{URL: url, Lock: lock})
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.pools[url] == nil {
		db, err := sql.Open("pgx", url)
		if err != nil {
			return nil, err
		}
		a.pools[url] = db
	}
	id := [2]string{url, lock}
	if a.gates[id] == nil {
		config := sqlgate.Config{Lock: lock, Bound: 10 * time.Second}
		gate, err := sqlgate.NewPostgres(context.Background(), a.pools[url], config)
		if err != nil {
			return nil, err
		}
		a.gates[id] = gate
	}
	return a.gates[id], nil
}

// acquireOptions returns a command's options except its wait, and its gates.
func (a *goAdapter) acquireOptions(c command) (_ []holdfast.AcquireOption, gates []holdfast.Gate, err error) {
	gates = make([]holdfast.Gate, len(c.Arm))
	for i, url := range c.Arm {
		if gates[i], err = a.gate(url, c.Lock); err != nil {
			return nil, nil, err
		}
	}
	if c.Op == "job" { // RunOnceFor takes the key as an argument
		opts := []holdfast.AcquireOption{holdfast.Arm(gates...)}
		if c.RetryFailed {
			opts = append(opts, holdfast.RetryFailed())
		}
		return opts, gates, nil
	}
	options := cluster.AcquireOptions{
		Shared: c.Shared, Limit: c.Limit, RetryFailed: c.RetryFailed, OnceFor: c.OnceFor,
		LockDelay: milliseconds(c.LockDelayMs), OncePer: milliseconds(c.OncePerMs), MaxHold: milliseconds(c.MaxHoldMs),
	}
	if c.Value != "" {
		options.Value = []byte(c.Value)
	}
	terms, err := options.Option()
	return []holdfast.AcquireOption{terms, holdfast.Arm(gates...)}, gates, err
}

func (a *goAdapter) acquire(ctx context.Context, c command) (*holdfast.Grant, []holdfast.Gate, error) {
	l, err := a.dial()
	if err != nil {
		return nil, nil, err
	}
	opts, gates, err := a.acquireOptions(c)
	if err != nil {
		return nil, nil, err
	}
	queued, returned := make(chan struct{}, 1), make(chan struct{})
	opts = append(opts, holdfast.Queued(queued), locker.ReportsOutcome)
	acquire := l.Acquire
	switch {
	case c.WaitMs == nil:
	case *c.WaitMs == 0:
		acquire = l.TryAcquire
	case a.client == nil: // unlike a deadline, this option outlasts an outage of the database
		opts = append(opts, holdfast.WaitAtMost(milliseconds(*c.WaitMs)))
	default:
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, milliseconds(*c.WaitMs))
		defer cancel()
	}
	defer close(returned)
	go func() {
		select {
		case <-queued:
			emit(event{Event: "queued", ID: c.ID}, nil)
		case <-returned:
		}
	}()
	g, err := acquire(ctx, c.Lock, opts...)
	return g, gates, err
}

// hold serves one acquire, until its release.
func (a *goAdapter) hold(ctx context.Context, c command, inbox <-chan command) {
	g, gates, err := a.acquire(ctx, c)
	if err != nil {
		emit(event{Event: "failed", ID: c.ID}, err)
		return
	}
	emit(event{Event: "granted", ID: c.ID, Tokens: []string{g.Token().String()}}, nil)
	context.AfterFunc(g.Context(), func() {
		if lost := g.Cause(); lost != nil {
			emit(event{Event: "lost", ID: c.ID}, lost)
		}
	})
	release := serveUntilRelease(g, gates, inbox)
	err = g.Err()
	var options []holdfast.ReleaseOption
	if release.Fail {
		err, options = errWorkFailed, append(options, holdfast.Failed())
	}
	// For other locks, the test checks that they are freed.
	if unconfirmed := g.Release(context.Background(), options...); err == nil && c.OnceFor != "" {
		err = unconfirmed
	}
	emit(event{Event: "released", ID: c.ID}, err)
}

// serveUntilRelease runs the commands for a grant, and returns the one that releases it.
func serveUntilRelease(g *holdfast.Grant, gates []holdfast.Gate, inbox <-chan command) command {
	contended := false
	for {
		switch c := <-inbox; c.Op {
		case "check":
			select {
			case <-g.Contended():
				contended = true
			default:
			}
			err := g.Err()
			key, _ := g.IdempotencyKey(c.Operation) // empty without an operation
			emit(event{Event: "checked", ID: c.ID, RemainingMs: g.Deadline().Seconds() * 1000, Contended: contended, Key: key}, err)
		case "write":
			emit(event{Event: "written", ID: c.ID}, writeThrough(gates[0].(*sqlgate.Postgres), g, c))
		case "release":
			if c.Exit {
				os.Exit(0)
			}
			return c
		}
	}
}

// holdSet serves the acquire of a set, whose only other command is its release.
func (a *goAdapter) holdSet(ctx context.Context, c command, inbox <-chan command) {
	var wants []holdfast.Want
	for _, name := range c.Locks {
		wants = append(wants, holdfast.Named(name))
	}
	result := event{Event: "failed", ID: c.ID}
	l, err := a.dial()
	if err == nil {
		err = l.RunAll(ctx, wants, func(_ context.Context, set *holdfast.Set) error {
			granted := event{Event: "granted", ID: c.ID}
			for _, name := range c.Locks {
				granted.Tokens = append(granted.Tokens, set.Token(name).String())
			}
			emit(granted, nil)
			<-inbox
			result.Event = "released"
			return nil
		})
	}
	emit(result, err)
}

// holdInFunction serves an acquire with Run, or a job with RunOnceFor. Its function ignores the end of its context.
func (a *goAdapter) holdInFunction(ctx context.Context, c command, inbox <-chan command) {
	result := event{Event: "failed", ID: c.ID}
	l, err := a.dial()
	if err != nil {
		emit(result, err)
		return
	}
	opts, gates, err := a.acquireOptions(c)
	if err != nil {
		emit(result, err)
		return
	}
	if c.WaitMs != nil {
		opts = append(opts, holdfast.WaitAtMost(milliseconds(*c.WaitMs)))
	}
	work := func(ctx context.Context, g *holdfast.Grant) error {
		result.Event = "released"
		emit(event{Event: "granted", ID: c.ID, Tokens: []string{g.Token().String()}}, nil)
		defer context.AfterFunc(ctx, func() { emit(event{Event: "lost", ID: c.ID}, g.Err()) })()
		if serveUntilRelease(g, gates, inbox).Fail {
			return errWorkFailed
		}
		return nil
	}
	if c.Op != "job" {
		err = l.Run(ctx, c.Lock, work, opts...)
		emit(result, err)
		return
	}
	run, err := l.RunOnceFor(ctx, c.Lock, c.OnceFor, work, opts...)
	if run.Skipped != "" {
		result.Event = "skipped"
	} else if err == nil {
		result.Event = "released"
	}
	emit(result, err)
}

func (a *goAdapter) shutDown(c command) {
	emit(event{Event: "closed", ID: c.ID}, a.close())
}

// campaign stays in an election until its only other command, which is release.
func (a *goAdapter) campaign(c command, inbox <-chan command) {
	campaigning, resign := context.WithCancel(context.Background())
	go func() {
		<-inbox
		resign()
	}()
	l, err := a.dial()
	var elector *elect.Elector
	if err == nil {
		options := &elect.Options{}
		if a.client != nil {
			options.Board, options.Value = a.client.Board(), []byte(c.Value)
		}
		elector, err = elect.New(l, c.Lock, options)
	}
	if err == nil {
		err = elector.Run(campaigning, func(ctx context.Context, g *holdfast.Grant) error {
			emit(event{Event: "granted", ID: c.ID, Tokens: []string{g.Token().String()}}, nil)
			<-ctx.Done()
			if campaigning.Err() == nil {
				emit(event{Event: "lost", ID: c.ID}, g.Err())
			}
			return nil
		})
	}
	if campaigning.Err() != nil {
		emit(event{Event: "released", ID: c.ID}, nil)
		return
	}
	emit(event{Event: "failed", ID: c.ID}, err)
}

// inspect reports only the value of a lock.
func (a *goAdapter) inspect(c command) {
	e := event{Event: "inspected", ID: c.ID}
	_, err := a.dial()
	if err == nil && a.client == nil {
		err = errors.New("a locker on the engine cannot inspect")
	}
	if err == nil {
		var lock *cluster.Lock
		if lock, err = a.client.Get(context.Background(), c.Lock, cluster.GetOptions{}); err == nil {
			e.Value = string(lock.Value)
		}
	}
	emit(e, err)
}

func writeThrough(gate *sqlgate.Postgres, g *holdfast.Grant, c command) error {
	if err := g.Err(); err != nil && !c.Unchecked {
		return err
	}
	return gate.Do(context.Background(), g.Token(), nil, func(ctx context.Context, tx *sql.Tx) error {
		_, err := tx.ExecContext(ctx, c.SQL)
		return err
	})
}

var errWorkFailed = errors.New("the work failed")

// errorNames are tried in order.
var errorNames = []struct {
	err  error
	name string
}{
	{errWorkFailed, "WorkFailed"}, {holdfast.ErrLost, "LockLost"}, {holdfast.ErrSessionLost, "SessionLost"},
	{fence.ErrRefused, "Refused"}, {context.Canceled, "Abandoned"}, {holdfast.ErrHeldByYou, "HeldByYou"},
	{holdfast.ErrBusy, "Busy"}, {holdfast.ErrClosed, "Closed"}, {holdfast.ErrDenied, "Denied"},
	{holdfast.ErrInvalid, "Invalid"}, {holdfast.ErrUnavailable, "Unavailable"}, {holdfast.ErrLimit, "Limit"},
	{holdfast.ErrReleasePending, "ReleasePending"}, {context.DeadlineExceeded, "Busy"},
}

// emit prints an event. One write to a file is atomic among goroutines.
func emit(e event, err error) {
	if err != nil {
		e.Error, e.Detail, e.Message = "Other", string(fence.KindOf(err)), err.Error()
		if lost, ok := errors.AsType[*holdfast.Lost](err); ok {
			e.Detail = lost.Cause.String()
		}
		if run := cluster.RunOf(err); run != nil {
			e.Detail = run.Outcome
		}
		for _, known := range errorNames {
			if errors.Is(err, known.err) {
				e.Error = known.name
				break
			}
		}
	}
	if err := json.NewEncoder(os.Stdout).Encode(e); err != nil {
		log.Fatal(err)
	}
}
