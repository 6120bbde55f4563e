package engineconsole

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"holdfast/cmd/internal/foreign"
	"holdfast/cmd/internal/pgoperator"
	"holdfast/engine/cluster"
	"holdfast/internal/driver"
	"holdfast/internal/engine/pgruns"
	"holdfast/internal/state/core"
)

// How long a read is shared.
const lockAge, jobAge = 2 * time.Second, 15 * time.Second

const (
	connections = 2
	// mostCounted tells whether a lock has more keys than its page shows. A key has at most four attempts.
	mostCounted   = 4 * (core.MaxRuns + 1)
	waitersListed = 1000
)

// database has the shared reads. Each needs a successful [database.check] first.
type database struct {
	client pgoperator.Client
	log    *slog.Logger

	status     *shared[all, status]
	activity   *shared[all, *pgoperator.Activity]
	survey     *shared[all, *pgoperator.Survey]
	pages      *shared[pageKey, page]
	inspection *shared[string, inspection]

	clockOffset atomic.Int64           // of the database, in nanoseconds
	lastProblem atomic.Pointer[string] // nil while the database answers
}

// all is the key of a read that has no argument.
type all struct{}

type status struct {
	Now       time.Time
	MayRevoke bool
}

type pageKey struct {
	prefix, after string
	size          int
}

type page struct {
	locks []*cluster.Lock
	next  string
}

type inspection struct {
	lock    *cluster.Lock
	job     *cluster.Job // nil if the lock is no job
	history cluster.History
}

func newDatabase(store pgruns.Store, log *slog.Logger) *database {
	store.DB.SetMaxOpenConns(connections)
	d := &database{client: pgoperator.Client{Store: store, MostCounted: mostCounted, NeverInstalls: true}, log: log}
	d.status = share(lockAge, d.readStatus)
	d.inspection = share(lockAge, d.inspect)
	d.activity = share(lockAge, func(ctx context.Context, _ all) (*pgoperator.Activity, error) {
		return d.client.Activity(ctx)
	})
	d.pages = share(lockAge, func(ctx context.Context, k pageKey) (page, error) {
		locks, next, err := d.client.Page(ctx, k.prefix, k.after, k.size)
		return page{locks, next}, err
	})
	surveyor := pgoperator.Surveyor{Client: d.client}
	var surveying sync.Mutex // after a revocation, two surveys can overlap
	d.survey = share(jobAge, func(ctx context.Context, _ all) (*pgoperator.Survey, error) {
		surveying.Lock()
		defer surveying.Unlock()
		return surveyor.Survey(ctx)
	})
	return d
}

// check fails unless the engine is there now. Jobs are shared for longer, and must not outlast the database.
func (d *database) check() (status, error) { return d.status.get(all{}) }

const statusSQL = `SELECT json_build_object('Now', now(), 'MayRevoke',
	has_table_privilege('@.holdfast_request', 'UPDATE') AND NOT current_setting('transaction_read_only')::boolean)`

func (d *database) readStatus(ctx context.Context, _ all) (s status, _ error) {
	exists, err := d.client.Store.Exists(ctx)
	if err != nil {
		return s, err
	}
	if !exists {
		// An empty page and no alerts would hide a wrong address, or a dropped schema.
		return s, refuse(driver.Unavailable, "this database has no Holdfast engine yet; "+
			"check the console's address, or run 'holdfast engine install'")
	}
	if err := d.client.Store.Query(ctx, &s, statusSQL); err != nil {
		return s, err
	}
	d.clockOffset.Store(int64(time.Until(s.Now)))
	return s, nil
}

// now returns the time by the database's clock, which all its other times follow.
func (d *database) now() time.Time { return time.Now().Add(time.Duration(d.clockOffset.Load())) }

func (d *database) inspect(ctx context.Context, name string) (in inspection, err error) {
	in.lock, err = d.client.Get(ctx, name, cluster.GetOptions{QueueLimit: waitersListed})
	if driver.KindOf(err) == driver.NotFound {
		in.lock = &cluster.Lock{Name: name}
	} else if err != nil {
		return in, err
	}
	for job, err := range d.client.Jobs(ctx, cluster.JobFilter{Name: name}) {
		if err != nil {
			return in, err
		}
		in.job = job
	}
	in.history, err = d.client.History(ctx, name)
	return in, err
}

// overview reads the queues and the jobs side by side.
func (d *database) overview() (a *pgoperator.Activity, s *pgoperator.Survey, err error) {
	var surveyErr error
	var reads sync.WaitGroup
	reads.Go(func() { s, surveyErr = d.survey.get(all{}) })
	a, err = d.activity.get(all{})
	reads.Wait()
	return a, s, cmp.Or(err, surveyErr)
}

// forget lets a change show at once.
func (d *database) forget() {
	d.activity.forget()
	d.survey.forget()
	d.pages.forget()
	d.inspection.forget()
}

// explain returns what a viewer may learn about an error, or nil. The driver's own text names the
// address and the role, so it goes only to the log, once for each new problem.
func (d *database) explain(err error) *driver.Error {
	if err == nil {
		return nil
	}
	e, isKnown := errors.AsType[*driver.Error](err)
	isRefusal := isKnown && e.Err == nil // its text is our own
	shown := &driver.Error{Kind: driver.KindOf(err), Outcome: driver.Unknown}
	switch {
	case isRefusal && (e.Kind == driver.Unavailable || e.Kind == driver.Unsupported):
		shown = e // the engine is missing or too old
	case isRefusal:
		return e
	case errors.Is(err, foreign.ErrNotPrimary):
		shown.Msg = "the database is a standby or is read-only, and the console needs the primary"
	case shown.Kind == driver.Unavailable:
		shown.Msg = "the database does not answer"
	case shown.Kind == driver.Denied:
		shown.Msg = "the database refuses the console's role; the console's log has the cause"
	default:
		shown.Msg = "the database has failed the request; the console's log has the cause"
	}
	if last := d.lastProblem.Swap(&shown.Msg); last == nil || *last != shown.Msg {
		d.log.Warn("cannot use the database", "error", err)
	}
	return shown
}

// noteSuccess lets the next problem be logged.
func (d *database) noteSuccess() {
	if d.lastProblem.Swap(nil) != nil {
		d.log.Info("the database answers again")
	}
}

func refuse(kind driver.Kind, text string) *driver.Error {
	return &driver.Error{Kind: kind, Outcome: driver.No, Msg: text}
}
