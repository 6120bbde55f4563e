//go:build integration

package commandtest

import (
	"database/sql"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"holdfast/internal/testkit/pgtest"
	"holdfast/internal/testkit/testutil"
	"holdfast/internal/testkit/testwait"
)

// newPrivateShop has a server that the test may restart, and that needs no password.
func newPrivateShop(t *testing.T, options ...string) (*shop, *pgtest.Cluster) {
	server := testutil.Must(pgtest.Start(options...))(t)
	t.Cleanup(func() { check(t, server.Stop()) })
	s := &shop{t: t, name: strings.ToLower(strings.ReplaceAll(t.Name(), "/", "-")), db: testutil.OpenDB(t, "pgx", server.DSN("postgres"))}
	s.db.SetMaxIdleConns(0)
	s.exec("CREATE ROLE app LOGIN; ALTER DATABASE postgres OWNER TO app; CREATE TABLE item (id text); ALTER TABLE item OWNER TO app")
	url := fmt.Sprintf("postgres://app@127.0.0.1:%d/postgres", server.Port())
	s.env = []string{"HOLDFAST_ENGINE=" + url, "DATABASE_URL=" + url, "PATH=" + os.Getenv("PATH"), "SCRATCH=" + t.TempDir()}
	return s, server
}

// waitingStarts are the command lines that wait for their database.
var waitingStarts = map[string][]string{
	"wait":     {"run", "--wait", "10m"},
	"schedule": {"run", "--schedule", "@yearly", "--time-zone", "UTC"},
	"elect":    {"elect", "--stop-on-success", "--stop-on-failure", "--rest", "1s"},
}

// startWaiting starts each of waitingStarts with further flags, and returns once all have said that they wait.
// Their script gets the name of its lock in $0.
func (s *shop) startWaiting(script string, variants map[string][]string) map[string]command {
	commands := map[string]command{}
	for kind, start := range waitingStarts {
		for variant, flags := range variants {
			name := kind + "-" + variant
			args := slices.Concat([]string{binary}, start, []string{s.name + "-" + name, "--ttl", "5m"}, flags, []string{"--", "sh", "-ec", script, name})
			commands[name] = s.start(args...)
		}
	}
	for name, c := range commands {
		err := c.Await(name+" to say that it waits", func() bool {
			return strings.Contains(c.Output(), "trying") || strings.Contains(c.Output(), "was not started")
		})
		check(s.t, err)
	}
	return commands
}

func (s *shop) expectEachRanOnce(commands map[string]command) {
	s.t.Helper()
	for name, c := range commands {
		c.expect(0)
		s.want("SELECT count(*) FROM item WHERE id = '"+name+"'", "1")
	}
}

// postgresOutages make the database unusable, and return the function that ends that.
var postgresOutages = map[string]func(*shop, *pgtest.Cluster) (end func()){
	"stopped": func(s *shop, server *pgtest.Cluster) func() {
		check(s.t, server.End())
		return func() { check(s.t, server.Run()) }
	},
	// A standby without hot_standby refuses logins as a server in crash recovery does.
	"starting": func(s *shop, server *pgtest.Cluster) func() {
		s.exec("ALTER SYSTEM SET hot_standby = off")
		check(s.t, server.Shutdown())
		started := make(chan error, 1)
		go func() { started <- server.RunAsStandby() }()
		testwait.Until(s.t, "the refusal", func() bool { return strings.Contains(fmt.Sprint(s.db.Ping()), "57P03") })
		return func() {
			check(s.t, os.WriteFile(filepath.Join(server.Dir(), "data", "promote"), nil, 0o644))
			check(s.t, syscall.Kill(server.PID(), syscall.SIGUSR1))
			check(s.t, <-started)
		}
	},
	"full": func(s *shop, server *pgtest.Cluster) func() {
		application := testutil.OpenDB(s.t, "pgx", strings.Replace(server.TCP("postgres"), "postgres@", "app@", 1))
		application.SetMaxIdleConns(0)
		var conns []*sql.Conn
		conn, err := application.Conn(s.t.Context())
		for ; err == nil; conn, err = application.Conn(s.t.Context()) {
			conns = append(conns, conn)
		}
		if !strings.Contains(err.Error(), "53300") {
			s.t.Fatal(err)
		}
		return func() {
			for _, conn := range conns {
				check(s.t, conn.Close())
			}
		}
	},
	"standby": func(s *shop, server *pgtest.Cluster) func() {
		check(s.t, server.Shutdown())
		check(s.t, server.RunAsStandby())
		return func() { s.want("SELECT pg_promote()", "true") }
	},
}

// With --fence, a start exited at once. So did any start on a standby.
func TestStartDuringAnOutage(t *testing.T) {
	t.Parallel()
	for name, begin := range postgresOutages {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s, server := newPrivateShop(t, "max_connections=80")
			s.start(binary, "engine", "install", "--job-role", "app").expect(0)
			end := begin(s, server)
			commands := s.startWaiting(psql+`-c "INSERT INTO item VALUES ('$0')"`, map[string][]string{
				"plain":  nil,
				"fenced": {"--fence", "DATABASE_URL"},
				"server": {"--fence", "DATABASE_URL", "--server", servers},
				"armed":  {"--arm", "postgres=" + server.TCP("postgres") + "?user=app", "--server", servers},
			})

			// If the wait ends first, or there is none, the exit codes are those of a start that does not wait.
			withoutFence := map[bool]int{false: 69, true: 64}[name == "standby"]
			for _, wait := range [][]string{{"--wait", "1s"}, {"--no-wait"}, nil} {
				s.run("true", wait...).expect(withoutFence)
				s.fenced("true", wait...).expect(1, "nothing was acquired")
			}
			end()
			s.expectEachRanOnce(commands)
		})
	}
}

// A full managed disk ended a scheduled job at once, although a standby was waited for.
func TestStartOnABrieflyReadOnlyDatabase(t *testing.T) {
	t.Parallel()
	for name, scope := range map[string]string{"server": "SYSTEM", "database": "DATABASE postgres"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s, server := newPrivateShop(t)
			s.start(binary, "engine", "install", "--job-role", "app").expect(0)
			admin := testutil.OpenDB(t, "pgx", server.TCP("postgres")+"?default_transaction_read_only=off")
			setReadOnly := func(value string) {
				testutil.Must(admin.Exec("ALTER " + scope + " SET default_transaction_read_only = " + value))(t)
				testutil.Must(admin.Exec("SELECT pg_reload_conf()"))(t)
				testwait.Until(t, "the setting", func() bool {
					var got string
					check(t, s.db.QueryRow("SHOW default_transaction_read_only").Scan(&got))
					return got == value
				})
			}
			setReadOnly("on")
			commands := s.startWaiting(psql+`-c "INSERT INTO item VALUES ('$0')"`, map[string][]string{"plain": nil, "fenced": {"--fence", "DATABASE_URL"}})
			s.run("true", "--no-wait").expect(64, "default_transaction_read_only")
			s.fenced("true").expect(1, "default_transaction_read_only")
			setReadOnly("off")
			s.expectEachRanOnce(commands)
		})
	}
}

var mysqlOutages = map[string]func(*mysqlShop) (end func()){
	"stopped": func(s *mysqlShop) func() {
		check(s.t, s.server.End())
		return func() { check(s.t, s.server.Run()) }
	},
	"full": func(s *mysqlShop) func() {
		s.exec("SET GLOBAL max_connections = 10")
		s.db.SetMaxIdleConns(20)
		var conns []*sql.Conn
		conn, err := s.db.Conn(s.t.Context())
		for ; err == nil; conn, err = s.db.Conn(s.t.Context()) {
			conns = append(conns, conn)
		}
		return func() {
			testutil.Must(conns[0].ExecContext(s.t.Context(), "SET GLOBAL max_connections = 100"))(s.t)
			for _, conn := range conns {
				check(s.t, conn.Close())
			}
		}
	},
	"replica": func(s *mysqlShop) func() {
		s.exec("SET GLOBAL read_only = ON")
		return func() { s.exec("SET GLOBAL read_only = OFF") }
	},
}

func TestMySQLStartDuringAnOutage(t *testing.T) {
	eachFlavor(t, func(t *testing.T, f *flavor) {
		s := f.newPrivateShop(t)
		s.exec("ALTER TABLE item MODIFY id varchar(50)")
		s.install()
		for name, begin := range mysqlOutages {
			end := begin(s)
			commands := s.startWaiting(mysql+`-e "INSERT INTO item VALUES ('$0')"`, map[string][]string{f.name + "-" + name: {"--fence", "MYSQL_HOST"}})
			s.client("true", "--wait", "1s").expect(1)
			end()
			s.expectEachRanOnce(commands)
		}
	})
}

// The arming was the first to notice, and the run failed.
func TestOutageWhileQueued(t *testing.T) {
	t.Parallel()
	s, server := newPrivateShop(t)
	s.setenv("HOLDFAST_ENGINE=", "HOLDFAST_SERVER="+servers)
	holder := s.run("echo holding;" + awaitFile("end"))
	holder.awaitText("holding")
	waiter := s.fenced(psql+`-c "INSERT INTO item VALUES ('waiter')"`, "--wait", "10m", "--once-for", "k")
	waiter.awaitText("waiting for lock")
	check(t, server.End())
	s.signal("end")
	waiter.awaitText("still trying")
	s.run("true", "--wait", "10m").expect(0) // the lock is free meanwhile
	check(t, server.Run())
	s.expectEachRanOnce(map[string]command{"waiter": waiter})
	s.start(binary, "job", "check", s.name).expect(0)
}

func TestSignalDuringAnOutage(t *testing.T) {
	t.Parallel()
	s, server := newPrivateShop(t)
	check(t, server.End())
	for name, c := range s.startWaiting("true", map[string][]string{"fenced": {"--fence", "DATABASE_URL"}}) {
		check(t, c.Signal(syscall.SIGTERM))
		c.expect(map[bool]int{false: 128 + int(syscall.SIGTERM), true: 0}[name == "elect-fenced"])
	}
}

// expectNoWait checks that each of waitingStarts fails with an address, and does not try again.
func (s *shop) expectNoWait(address, why string, code int, flags ...string) {
	s.t.Helper()
	s.setenv("WRONG=" + address)
	for _, start := range waitingStarts {
		c := s.start(slices.Concat([]string{binary}, start, []string{s.name}, flags, []string{"--", "true"})...)
		if output := c.expect(code, why); strings.Contains(output, "trying") {
			s.t.Errorf("%s has waited:\n%s", start, output)
		}
	}
}

func TestMistakesAreNoOutage(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	url := s.url("postgres")
	for why, address := range map[string]string{
		"password authentication failed": strings.Replace(url, encodedPassword, "wrong", 1),
		"does not exist":                 strings.Replace(url, "/"+s.name+"?", "/wrong?", 1),
	} {
		s.expectNoWait(address, why, 1, "--engine", address)
		s.expectNoWait(address, why, 1, "--fence", "WRONG")
	}
	s.expectNoWait(strings.Replace(url, "localhost", "127.0.0.1", 1), "certificate", 1, "--fence", "WRONG")
	for _, scope := range []string{"", " IN DATABASE " + s.name} { // the second overrides the first
		s.exec("ALTER ROLE " + s.name + scope + " SET default_transaction_read_only = on")
		s.expectNoWait(url, "default_transaction_read_only", 64, "--engine", url)
		s.expectNoWait(url, "default_transaction_read_only", 1, "--fence", "WRONG")
	}
}

func TestMySQLMistakesAreNoOutage(t *testing.T) {
	onBoth(t, func(s *mysqlShop) {
		url := s.url("mysql")
		s.expectNoWait(strings.Replace(url, encodedPassword, "wrong", 1), "Access denied", 1, "--fence", "WRONG")
		s.expectNoWait(strings.Replace(url, "/"+s.database+"?", "/wrong?", 1), "wrong", 1, "--fence", "WRONG")
		s.expectNoWait("db:"+url, "want mysql://user@host/database", 64, "--fence", "WRONG")
	})
}
