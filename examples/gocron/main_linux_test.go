//go:build integration

package main

import (
	"database/sql"
	"fmt"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"holdfast/internal/harness/proc"
	"holdfast/internal/testkit/exampletest"
	"holdfast/internal/testkit/faultproxy"
	"holdfast/internal/testkit/pgtest"
	"holdfast/internal/testkit/testutil"
	"holdfast/internal/testkit/testwait"
)

func TestMain(m *testing.M) {
	exampletest.RunIfChild(main)
	testutil.RunInParallel(5) // the tests mostly wait
	os.Exit(m.Run())
}

// A shop has its own database and lock service, and three replicas of the example.
type shop struct {
	*testing.T
	postgres *pgtest.Cluster
	db       *sql.DB
	proxy    *faultproxy.Proxy // between the replicas and the database
	server   *exampletest.Server
	replicas []*proc.Program
}

func newShop(t *testing.T) *shop {
	s := &shop{T: t, postgres: testutil.Must(pgtest.Start())(t), server: exampletest.StartServer(t)}
	t.Cleanup(func() { testutil.Check(t, s.postgres.Stop()) })
	s.proxy = faultproxy.For(t, faultproxy.Config{Target: fmt.Sprint("127.0.0.1:", s.postgres.Port())})
	s.db = testutil.OpenDB(t, "pgx", s.postgres.DSN("postgres"))
	s.db.SetMaxIdleConns(0) // none survives an outage
	s.exec(string(testutil.Must(os.ReadFile("schema.sql"))(t)))
	// Slow batches make a backlog last for several ticks, and would let two holders bill the same rows.
	s.exec(`CREATE FUNCTION slow() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN PERFORM pg_sleep(0.2); RETURN NULL; END $$;
		CREATE TRIGGER slow AFTER INSERT ON invoice EXECUTE FUNCTION slow()`)
	s.replicas = []*proc.Program{s.start(), s.start(), s.start()}
	return s
}

func (s *shop) start() *proc.Program {
	p := s.server.StartClient(s.T, "--dsn", "postgres://postgres@"+s.proxy.Addr()+"/postgres", "--ttl=5s")
	testutil.Check(s, p.Await("its start", func() bool { return strings.Contains(p.Output(), "INFO started") }))
	return p
}

func (s *shop) exec(statements string) { testutil.Must(s.db.Exec(statements))(s) }

func (s *shop) count(rows string) (n int) {
	testutil.Check(s, s.db.QueryRow("SELECT count(*) FROM "+rows).Scan(&n))
	return n
}

// addBacklog adds purchases, and returns a function that reports whether billing has advanced since.
func (s *shop) addBacklog() (advanced func() bool) {
	before := s.count("invoice")
	s.exec(`INSERT INTO purchase SELECT FROM generate_series(1, 2000)`)
	return func() bool { return s.count("invoice") > before }
}

// outage takes a service away for two TTLs, and until both jobs have logged it.
func (s *shop) outage(begin, end func()) {
	await := exampletest.WatchLogs(s, s.replicas...)
	begin()
	<-time.After(10 * time.Second)
	await("job=billing")
	await("report failed")
	end()
}

var faults = map[string]func(s *shop){
	"a backlog": func(*shop) {},
	"a rolling deploy": func(s *shop) {
		for i, old := range s.replicas {
			s.replicas[i] = s.start()
			testutil.Check(s, old.StopWith(syscall.SIGTERM))
			testutil.Check(s, old.Process().Wait())
		}
	},
	"a crash of all replicas": func(s *shop) {
		for _, old := range s.replicas {
			old.Kill()
		}
		s.replicas = []*proc.Program{s.start()}
	},
	"an outage of the database": func(s *shop) {
		s.outage(func() { testutil.Check(s, s.postgres.End()) }, func() { testutil.Check(s, s.postgres.Run()) })
	},
	"a silent database": func(s *shop) { s.outage(s.proxy.Cut, s.proxy.Restore) },
	"an outage of the lock service": func(s *shop) {
		s.outage(s.server.Kill, func() { s.server.Resume(s) })
	},
}

func TestNoWorkIsDoneTwice(t *testing.T) {
	for name, fault := range faults {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newShop(t)
			testwait.Until(t, "the first invoices", s.addBacklog())
			fault(s)
			reports, billingAdvanced := s.count("report"), s.addBacklog()
			exampletest.AwaitResumed(t, name, func() bool { return billingAdvanced() && s.count("report") > reports })

			testwait.Until(t, "the end of the backlog", func() bool {
				return s.count("(SELECT id FROM purchase EXCEPT SELECT purchase FROM invoice) AS unbilled") == 0
			})
			for _, rows := range []string{"invoice GROUP BY purchase", "report GROUP BY due"} {
				if n := s.count("(SELECT FROM " + rows + " HAVING count(*) > 1) AS repeated"); n > 0 {
					t.Errorf("%s has %d duplicates", rows, n)
				}
			}
			for _, p := range s.replicas {
				testutil.Check(t, p.Err())
			}
		})
	}
}
