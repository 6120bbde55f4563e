package lab

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"sync/atomic"
	"time"

	"holdfast"
	"holdfast/cmd/internal/lab/stage"
	"holdfast/engine/cluster"
	"holdfast/internal/harness/localcluster"
	"holdfast/internal/server"
)

const (
	// lockName is what every world is about.
	lockName = "invoices"
	// earlierRuns is how many honest runs there were before a round begins,
	// and earlierName who made them. The first scene needs 31: A then completes a run
	// with token 32, and its late write has 33.
	earlierRuns = 31
	earlierName = "earlier"
	// earlierShown is how many of their lines the page shows.
	earlierShown = 3
	// beginWithin bounds the beginning of a round.
	beginWithin = 45 * time.Second
)

// A round is one service, one ledger and two workers, from their beginning to
// their end. What is heard of a round that is over is dropped.
type round struct {
	setup
	lab      *Lab
	number   int
	settings settings
	dir      string
	over     context.Context // ends with the round
	end      context.CancelFunc

	endpoints string                // of the lock service, comma-separated
	servers   *localcluster.Cluster // cluster members or Redis servers; nil for other engines
	leader    atomic.Pointer[localcluster.Node]
	observe   func(context.Context) observation // nil for a single server

	server    *server.Server  // nil unless the engine is a single server
	client    *cluster.Client // the lab's own line to the service
	transport *http.Transport // the page's
	ledger    *stage.Ledger
	revision  uint64 // of the service, when the round began
	lastToken uint64
	earlier   []stage.Line

	// Only the world's goroutine touches these.
	seats      map[string]*seat
	lastHolder string // the worker that was granted the lock last
	comparing  bool
	turning    *errand // the switch is being turned
}

// newRound begins a round in a directory of its own: a fresh service, the
// earlier runs, two fresh workers. Nobody hears of it yet.
func newRound(ctx context.Context, l *Lab, dir string, number int, s settings) (_ *round, err error) {
	ctx, cancel := context.WithTimeout(ctx, beginWithin)
	defer cancel()
	r := &round{setup: setups[s.setup], lab: l, number: number, settings: s, dir: dir, comparing: s.compare, seats: map[string]*seat{}}
	r.over, r.end = context.WithCancel(context.Background())
	defer func() {
		if err != nil {
			r.close()
		}
	}()
	if err := os.Mkdir(dir, 0o700); err != nil {
		return nil, err
	}
	r.transport = &http.Transport{DisableCompression: true, MaxIdleConnsPerHost: maxStreams, IdleConnTimeout: time.Minute}
	if err := r.startEngine(ctx); err != nil {
		return nil, err
	}
	if r.ledger, err = stage.OpenLedger(ctx, r.ledgerFile(), lockName); err != nil {
		return nil, err
	}
	if err := r.ledger.SetComparing(ctx, s.compare); err != nil {
		return nil, err
	}
	hired := make(chan error, 1)
	go func() { hired <- r.hireAll(ctx) }() // workers are asked nothing yet
	if err = r.seed(ctx); err != nil {
		err = fmt.Errorf("filling the ledger: %w", err)
	}
	if err = errors.Join(err, <-hired); err != nil {
		return nil, err
	}
	return r, nil
}

func (r *round) ledgerFile() string { return filepath.Join(r.dir, "ledger.sqlite") }

// run makes the honest runs: acquire, write through the gate, release.
func (r *round) run(ctx context.Context) error {
	locker, err := holdfast.NewFencedLocker(r.client.Engine(), &holdfast.Options{Label: earlierName})
	if err != nil {
		return err
	}
	defer locker.Close(ctx)
	for i := range earlierRuns {
		grant, err := locker.Acquire(ctx, lockName, holdfast.Arm(r.ledger.Gate()), holdfast.UntilClose())
		if err != nil {
			return err
		}
		line := stage.Line{Worker: earlierName, Value: fmt.Sprintf("invoice %d: %d EUR", 4711-earlierRuns+i, 40+(i*37)%200), Basis: int64(i)}
		if _, err := r.ledger.Write(grant.Context(), stage.Always, grant.Token(), line); err != nil {
			return err
		}
		if err := grant.Release(ctx); err != nil {
			return err
		}
		r.lastToken = grant.Token().Number
	}
	if r.revision, err = present(ctx, r.client); err != nil {
		return err
	}
	r.earlier, _, err = r.ledger.Lines(ctx)
	return err
}

// present returns the revision after which all is yet to come. The service's status
// will not do: it may be older than a release that was answered.
func present(ctx context.Context, client *cluster.Client) (revision uint64, err error) {
	for batch, err := range client.Watch(ctx, cluster.WatchOptions{Lock: lockName}) {
		return batch.Revision, err
	}
	return 0, ctx.Err()
}

// hireAll starts both workers at once: most of it is waiting.
func (r *round) hireAll(ctx context.Context) error {
	type hired struct {
		name   string
		worker stage.Worker
		err    error
	}
	all := make(chan hired, len(cast))
	for name, value := range r.job.values(r.settings.values) {
		r.seats[name] = &seat{name: name, value: value, told: value, standing: idle}
		go func() {
			w, err := r.hire(ctx, name, value)
			all <- hired{name, w, err}
		}()
	}
	var failed error
	for range cast {
		h := <-all
		failed = errors.Join(failed, h.err)
		if h.err == nil {
			r.seats[h.name].worker = h.worker
		}
	}
	return failed
}

// hire starts a worker and waits until it takes words. It ends with the round
// at the latest.
func (r *round) hire(ctx context.Context, name, value string) (w stage.Worker, err error) {
	spec := r.workerSpec(name, value)
	if r.lab.cfg.InProcess {
		w, err = stage.StartInProcess(r.over, spec)
	} else {
		w, err = stage.StartProcess(r.over, r.lab.cfg.WorkerCommand, spec)
	}
	if err != nil {
		return nil, err
	}
	select {
	case s, ok := <-w.Said():
		switch {
		case ok && s.Event == stage.SaidReady:
			return w, nil
		case ok:
			err = fmt.Errorf("worker %s could not start: %s", name, s.Text)
		default:
			err = fmt.Errorf("worker %s exited during startup", name)
		}
	case <-ctx.Done():
		err = fmt.Errorf("worker %s did not start: %w", name, context.Cause(ctx))
	}
	w.Kill()
	return nil, err
}

// begun is the round's first event.
func (r *round) begun(ctx context.Context) (event, error) {
	mark, err := r.ledger.Mark(ctx)
	if err != nil {
		return event{}, err
	}
	e := event{
		Kind: kindRound, Who: whoLab, Round: r.number, TTLMS: r.settings.ttl.Milliseconds(), Compare: new(r.settings.compare),
		Signals: new(!r.lab.cfg.InProcess), Values: r.job.values(r.settings.values), Mark: mark, LastToken: r.lastToken,
		LineCount: int64(len(r.earlier)), Lock: lockName, Service: r.endpoints, Engine: r.engine,
	}
	if r.settings.setup != defaultSetup {
		e.Setup = r.settings.setup
	}
	for _, n := range r.earlier[max(0, len(r.earlier)-earlierShown):] {
		e.Earlier = append(e.Earlier, earlierLine{n.Seq, n.Worker, n.Token, n.Value})
	}
	return e, nil
}

// close ends everything of the round and removes it. It may be called on one
// that has not fully begun.
func (r *round) close() {
	r.end()
	for _, s := range r.seats {
		if s.worker != nil {
			s.worker.Kill()
		}
	}
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	var err error
	if r.client != nil {
		err = errors.Join(err, r.client.Close(ctx))
	}
	if r.servers != nil {
		r.servers.Close()
	}
	if r.transport != nil {
		r.transport.CloseIdleConnections()
	}
	if r.server != nil {
		err = errors.Join(err, r.server.Stop(ctx))
	}
	if r.ledger != nil {
		err = errors.Join(err, r.ledger.Close())
	}
	if err = errors.Join(err, os.RemoveAll(r.dir)); err != nil {
		r.lab.cfg.Logger.Warn("a round of the lab did not end cleanly", "dir", r.dir, "error", err)
	}
}
