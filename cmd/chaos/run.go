//go:build linux

package main

import (
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"sync"
	"time"

	"holdfast/internal/base/sleep"
	"holdfast/internal/harness/proc"
	"holdfast/internal/testkit/pgtest"
)

// Settings are those of one run.
type settings struct {
	binary  string // holdfast
	prefix  string // of all that is made
	servers int
	clients int
	lasts   time.Duration
	faults  int  // if not 0, the run ends after so many faults instead
	inTurn  bool // inject the kinds one after the other, instead of drawing them
	seed    uint64
	gated   bool
	real    bool     // namespaces
	only    []string // kinds of faults; nil: all
	out     io.Writer
	unlock  time.Duration // patience of the check of linearizability, a lock
}

// patience is how long after a fault it may take until everybody is served again.
const patience = 40 * time.Second

// A run is one cluster with its clients, and what is done to them.
type run struct {
	settings
	clusterState
	dir     string
	net     *network
	pg      *pgtest.Cluster // has the ledgers, and suffers no faults
	db      *sql.DB
	servers []*server
	clients []*client
	began   int64

	mu      sync.Mutex
	history *history
	tail    tail
	view    fileView
	strikes []strike
	judge   judge
	decided int    // histories of locks
	tells   string // of the servers' logs

	cabling sync.Mutex // one fault at a time has cables
}

// observeEvery is how often the clients' notes and the files are read.
const observeEvery = 100 * time.Millisecond

// newRun starts everything. After an error the caller closes what there is.
func newRun(ctx context.Context, s settings) (r *run, err error) {
	r = &run{settings: s, history: newHistory()}
	if r.dir, err = os.MkdirTemp("", s.prefix); err != nil {
		return r, err
	}
	for _, d := range []string{"notes", "ledger"} {
		if err := os.Mkdir(filepath.Join(r.dir, d), 0o755); err != nil {
			return r, err
		}
	}
	r.tail = tail{dir: filepath.Join(r.dir, "notes"), at: map[string]int64{}}
	r.view = fileView{dir: filepath.Join(r.dir, "ledger"), seen: map[string]map[int64]entry{}}
	if err := r.openLedger(ctx); err != nil {
		return r, err
	}
	var names []string
	for i := range s.servers {
		names = append(names, fmt.Sprint("n", i+1))
	}
	for i := range s.clients {
		names = append(names, fmt.Sprint("c", i+1))
	}
	if r.net, err = newNetwork(s.prefix, s.real, names); err != nil {
		return r, err
	}
	return r, r.populate(ctx)
}

// populate starts the servers and the clients.
func (r *run) populate(ctx context.Context) error {
	if err := r.startCluster(ctx); err != nil {
		return err
	}
	for _, s := range r.net.sites[r.settings.servers:] {
		c := &client{site: s}
		r.clients = append(r.clients, c)
		if err := r.begin(c); err != nil {
			return err
		}
	}
	r.began = now()
	return nil
}

// openLedger starts PostgreSQL and makes the tables.
func (r *run) openLedger(ctx context.Context) (err error) {
	if r.pg, err = pgtest.Start(); err != nil {
		return err
	}
	if err := r.mark(r.pg.Dir()); err != nil {
		return err
	}
	if r.db, err = sql.Open("pgx", r.pg.DSN("postgres")); err != nil {
		return err
	}
	if _, err := r.db.ExecContext(ctx, ledgerTables); err != nil {
		return err
	}
	for _, lock := range clusterLocks {
		for slot := range permits(lock) {
			if _, err := r.db.ExecContext(ctx, `INSERT INTO head VALUES ($1, 0)`, resource(lock, slot)); err != nil {
				return err
			}
		}
	}
	return nil
}

// A client is one client process.
type client struct {
	*site
	proc.Program
	claimable
	life int // how often it was started
}

// begin starts a client that is not running, with a new name and log file.
func (r *run) begin(c *client) error {
	c.life++
	name := fmt.Sprintf("%s.%d", c.name, c.life)
	spec := workerSpec{
		Name: name, Notes: filepath.Join(r.dir, "notes", name+".jsonl"), Site: c.name,
		DSN: r.pg.DSN("postgres"), Dir: filepath.Join(r.dir, "ledger"), Locks: clusterLocks, TTL: ttl, Gated: r.gated, Seed: rand.Uint64(),
		Endpoints: r.cluster.Endpoints(), Certs: r.dir,
		AcquireTimeout: 10 * ttl, Last: 10 * time.Second,
	}
	text, err := json.Marshal(spec)
	if err != nil {
		return err
	}
	self, err := os.Executable()
	if err != nil {
		return err
	}
	c.Args, c.LogFile = inNamespace(c.ns, self, "worker", string(text)), filepath.Join(r.dir, name+".log")
	return c.Start()
}

// observe reads what the clients note and what the files hold, until ctx ends.
func (r *run) observe(ctx context.Context) {
	for sleep.For(ctx, observeEvery) {
		r.look()
	}
}

// look does it once.
func (r *run) look() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if err := r.tail.read(r.history); err != nil {
		r.judge.object("notes", "%v", err)
	}
	if err := r.view.look(clusterLocks); err != nil {
		r.judge.object("ledger", "%v", err)
	}
	r.superviseServers(&r.judge)
}

// served waits until every task had a grant after an instant, and every server
// is ready.
func (r *run) served(ctx context.Context, since int64, patience time.Duration) (time.Duration, error) {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	var took int64
	for {
		late := ""
		took = 0
		r.mu.Lock()
		for _, c := range r.clients {
			for i := range clusterLocks {
				name := fmt.Sprintf("%s/%d", c.name, i)
				at := r.history.latest[name]
				if at <= since {
					late += " " + name
				}
				took = max(took, at-since)
			}
		}
		r.mu.Unlock()
		if late == "" {
			break
		}
		if !sleep.For(ctx, observeEvery) {
			return 0, fmt.Errorf("without a grant for %v:%s", patience, late)
		}
	}
	return time.Duration(took), r.ready(ctx, patience)
}

// close ends and removes everything.
func (r *run) close() error {
	var all error
	for _, c := range r.clients {
		all = errors.Join(all, c.Stop())
	}
	r.closeCluster()
	if r.db != nil {
		all = errors.Join(all, r.db.Close())
	}
	if r.pg != nil {
		all = errors.Join(all, r.pg.Stop())
	}
	if r.net != nil {
		all = errors.Join(all, r.net.close())
	}
	return errors.Join(all, unmountBelow(r.dir))
}
