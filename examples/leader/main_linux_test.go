//go:build integration

package main

import (
	"database/sql"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"holdfast/elect"
	"holdfast/engine/memlock"
	"holdfast/fence"
	"holdfast/internal/harness/port"
	"holdfast/internal/harness/proc"
	"holdfast/internal/server"
	"holdfast/internal/testkit/etcdtest"
	"holdfast/internal/testkit/exampletest"
	"holdfast/internal/testkit/pgtest"
	"holdfast/internal/testkit/servertest"
	"holdfast/internal/testkit/testutil"
	"holdfast/internal/testkit/testwait"
)

func TestMain(m *testing.M) {
	exampletest.RunIfChild(main)
	testutil.RunInParallel(5) // the tests mostly wait
	m.Run()
}

// Without the header, a follower that takes itself for the leader would forward without end.
func TestRequestIsForwardedOnce(t *testing.T) {
	service := memlock.New(nil)
	defer service.Close()
	locker := testutil.Must(service.Locker(nil))(t)
	defer locker.Close(t.Context())
	r, requests := &replica{candidate: testutil.Must(elect.New(locker, election, nil))(t)}, make(chan struct{}, 3)
	web := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		if len(requests) < cap(requests) {
			requests <- struct{}{}
			r.ServeHTTP(w, req)
		}
	}))
	defer web.Close()
	addr := web.Listener.Addr().String()
	r.leader.Store(&elect.Primary{Token: fence.Token{Number: 1}, Label: addr})
	if status, _ := post(addr, "1"); status != http.StatusServiceUnavailable || len(requests) != 2 {
		t.Errorf("got status %d after %d requests, want 503 after 2", status, len(requests))
	}
	if status, _ := post(addr, "x"); status != http.StatusBadRequest {
		t.Errorf("a malformed order: got status %d", status)
	}
}

// post sends an order. The status is 0 if there is no answer.
func post(addr, order string) (status int, leader string) {
	res, err := http.Post("http://"+addr+"/?order="+order, "", nil)
	if err != nil {
		return 0, ""
	}
	defer res.Body.Close()
	return res.StatusCode, res.Header.Get("X-Leader")
}

// A lockService is the value of --locks, and the means to stop and start it.
type lockService struct {
	address     string
	stop, start func()
}

func startPostgres(t *testing.T) *pgtest.Cluster {
	c := testutil.Must(pgtest.Start())(t)
	t.Cleanup(func() { _ = c.Stop() })
	return c
}

var lockServices = map[string]func(*testing.T) lockService{
	"server": func(t *testing.T) lockService {
		s := servertest.Start(t, server.Config{Dir: testutil.MemoryDir(t)})
		return lockService{s.Addr(), func() { s.Shutdown(t) }, func() { s.Restart(t) }}
	},
	"postgres": func(t *testing.T) lockService {
		c := startPostgres(t)
		return lockService{c.TCP("postgres"), func() { testutil.Check(t, c.End()) }, func() { testutil.Check(t, c.Run()) }}
	},
	"etcd": func(t *testing.T) lockService {
		c := testutil.Must(etcdtest.Start(testutil.MemoryDir(t)))(t)
		t.Cleanup(c.Stop)
		return lockService{"etcd://" + strings.Join(c.Endpoints(), ","), c.KillAll, func() { c.Restart(t) }}
	},
}

const testTTL = 5 * time.Second

// A deployment is three replicas and their database.
type deployment struct {
	*testing.T
	db       *sql.DB
	addrs    []string
	replicas []*proc.Program
	orders   int
}

func TestLeaderThroughFaults(t *testing.T) {
	for name, start := range lockServices {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			locks, database := start(t), startPostgres(t)
			d := deploy(t, locks.address, database.TCP("postgres"))

			d.addBacklog(500)
			d.awaitWork("a backlog")
			for i, p := range d.replicas {
				d.addBacklog(200)
				testutil.Check(t, p.Signal(syscall.SIGTERM))
				testutil.Check(t, p.Process().Wait())
				testutil.Check(t, p.Start())
				d.awaitWork(fmt.Sprint("the deploy of replica ", i))
			}

			d.outage("its database", "cannot arm its gate", func() { testutil.Check(t, database.End()) }, func() { testutil.Check(t, database.Run()) })
			d.outage("the lock service", "no longer primary", locks.stop, locks.start)

			paused := d.replicas[slices.Index(d.addrs, d.awaitForwarding())]
			d.addBacklog(500)
			d.awaitInvoice("a second backlog")
			testutil.Check(t, paused.Process().Pause(t.Context()))
			testwait.Until(t, "the successor's invoices", d.allBilled)
			testutil.Check(t, paused.Process().Resume())
			d.awaitWork("a paused leader")

			if rows, orders := d.count(`SELECT count(*) FROM invoices`), d.count(`SELECT count(DISTINCT order_id) FROM invoices`); rows != d.orders || orders != d.orders {
				t.Errorf("there are %d invoices for %d orders, want %d of each", rows, orders, d.orders)
			}
		})
	}
}

func deploy(t *testing.T, locks, dsn string) *deployment {
	d := &deployment{T: t, db: testutil.OpenDB(t, "pgx", dsn)}
	d.db.SetMaxIdleConns(0) // the database restarts
	testutil.Must(d.db.Exec(string(testutil.Must(os.ReadFile("schema.sql"))(t))))(t)
	for range 3 {
		addr := port.For(t)
		p := exampletest.Program(t, "--locks", locks, "--dsn", dsn, "--listen", addr, "--ttl", testTTL.String())
		testutil.Check(t, p.Start())
		d.addrs, d.replicas = append(d.addrs, addr), append(d.replicas, p)
	}
	d.awaitForwarding()
	return d
}

func (d *deployment) count(query string) (n int) {
	testutil.Check(d, d.db.QueryRow(query).Scan(&n))
	return n
}

func (d *deployment) addBacklog(orders int) {
	testutil.Must(d.db.Exec(`INSERT INTO orders (id) SELECT generate_series($1::int, $2::int)`, d.orders+1, d.orders+orders))(d)
	d.orders += orders
}

func (d *deployment) allBilled() bool {
	return d.count(`SELECT count(*) FROM orders WHERE NOT billed`) == 0
}

// awaitInvoice waits until one more order is billed, unless all are.
func (d *deployment) awaitInvoice(after string) {
	before := d.count(`SELECT count(*) FROM invoices`)
	exampletest.AwaitResumed(d, after, func() bool { return d.count(`SELECT count(*) FROM invoices`) > before || d.allBilled() })
}

// awaitForwarding sends one order to all replicas, until the same leader accepts it from each.
func (d *deployment) awaitForwarding() (leader string) {
	d.orders++
	testwait.Until(d, "one leader behind all replicas", func() bool {
		var leaders []string
		for _, addr := range d.addrs {
			_, answered := post(addr, fmt.Sprint(d.orders))
			leaders = append(leaders, answered)
		}
		leader = leaders[0]
		return leader != "" && len(slices.Compact(leaders)) == 1
	})
	return leader
}

func (d *deployment) awaitWork(after string) {
	d.awaitInvoice(after)
	began := time.Now()
	d.awaitForwarding()
	d.Logf("all replicas forwarded to the leader %v later", time.Since(began).Round(10*time.Millisecond))
	testwait.Until(d, "an invoice for each order", d.allBilled)
}

// outage stops a service for three TTLs, in the middle of a backlog.
func (d *deployment) outage(of, logged string, stop, start func()) {
	awaitLog := exampletest.WatchLogs(d, d.replicas...)
	d.addBacklog(500)
	d.awaitInvoice("a backlog")
	stop()
	<-time.After(3 * testTTL)
	awaitLog(logged)
	start()
	d.addBacklog(1)
	d.awaitWork("an outage of " + of)
}
