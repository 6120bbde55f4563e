//go:build integration && linux

package commandtest

import (
	"fmt"
	"net/url"
	"testing"

	"holdfast/internal/testkit/drivertest"
	"holdfast/internal/testkit/testwait"
)

const (
	pastTheRelay = "past the relay"
	unusedRelay  = "nothing connected through the relay"
	behindAProxy = "a tunnel or a port proxy"
)

// routes are the ways to a shop. Only over plain TCP does the server name a client's port.
var routes = map[string]func(*shop) string{
	"TCP":    func(s *shop) string { return s.url("postgres") },
	"socket": func(s *shop) string { return postgres.DSN(s.name) + "&user=" + s.name },
	"NAT": func(s *shop) string {
		u, _ := url.Parse(s.url("postgres"))
		proxy, _ := url.Parse("//" + drivertest.NewProxy(s.t, fmt.Sprint("127.0.0.1:", postgres.Port())).Addr())
		u.Host = "localhost:" + proxy.Port()
		return u.String()
	},
}

// slowLogin is the start of a script that connects to a port, and sends nothing for a while.
const slowLogin = `"$PYTHON" -c 'import socket, sys, time; s = socket.create_connection(("127.0.0.1", sys.argv[1])); time.sleep(2)' `

// The Makefile's include overrides the variable. Directly, as in the control, the backfill completes.
func TestMakefileThatReloadsTheAddress(t *testing.T) {
	t.Parallel()
	const backfill = "INSERT INTO item SELECT 1 FROM pg_advisory_xact_lock_shared(1)"
	for name, address := range routes {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newShop(t)
			s.setenv("DATABASE_URL=" + address(s))
			s.sh(`cd "$SCRATCH"; echo "DATABASE_URL=$DATABASE_URL" >.env; printf 'include .env\nall:\n\t@psql "$(DATABASE_URL)" -Xqc "` + backfill + `"\n' >Makefile`).expect(0)
			const build = `make -s -C "$SCRATCH"`
			s.sh(build).expect(0)
			s.lacksWarning(s.fenced(build + " -e"))

			if name != "TCP" {
				// The warning came only when the command had ended.
				s.setenv(allowUnused)
				job := s.fenced(`(` + awaitFile("go") + `echo SELECT) | psql "$(cut -d= -f2- "$SCRATCH/.env")" -X`)
				job.awaitText(map[string]string{"socket": pastTheRelay, "NAT": behindAProxy}[name])
				s.signal("go")
				job.expect(1, pastTheRelay, unusedRelay, "only a guard")
				return
			}
			release := s.hold("SELECT pg_advisory_xact_lock(1)")
			t.Log(s.fenced(query+"-c SELECT;"+build).expect(1, pastTheRelay, ".env", `"psql"`))
			testwait.Until(t, "the end of the statement", func() bool {
				return s.query("SELECT count(*) FROM pg_stat_activity WHERE datname = current_database() AND wait_event = 'advisory'") == "0"
			})
			release()
			s.want("SELECT count(*) FROM item", "2")
		})
	}
}

func (s *shop) lacksWarning(c command) { c.lacks(0, pastTheRelay) }

func TestOtherConnectionsAreLeftAlone(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	other := newShop(t)
	s.setenv("OTHER_ROLE="+other.url("postgres"), "SAME_ROLE="+s.url("postgres")+"&dbname="+other.name)
	const pause = " -Xc 'SELECT pg_sleep(2)'"
	t.Log(s.fenced(`psql "$OTHER_ROLE"` + pause + ` & psql "$SAME_ROLE"` + pause + " &" + query + pause + "; wait").expect(0))
	s.setenv("ENGINE=" + s.url("postgres"))
	s.lacksWarning(s.fenced(`holdfast run inner --engine "$ENGINE" -- sleep 1`))
}

// A replication connection, as of pg_basebackup, has no database. Another client must not be blamed for it.
func TestReplicationConnectionIsLeftAlone(t *testing.T) {
	s := newShop(t)
	s.exec("ALTER ROLE " + s.name + " REPLICATION")
	s.setenv("DATABASE_URL=" + postgres.DSN(s.name) + "&user=" + s.name)
	s.setenv("DIRECT=" + postgres.DSN(s.name) + "&replication=true&user=" + s.name)
	job := s.fenced(`echo started;` + awaitFile("go") + `psql "$DIRECT" -Xc IDENTIFY_SYSTEM -c '\! sleep 1.5'`)
	job.awaitText("started")
	s.sh(psql + "-c 'SELECT pg_sleep(3600)'")
	s.awaitSession("wait_event = 'PgSleep'")
	s.signal("go")
	job.expect(0)
	s.awaitSession("wait_event = 'PgSleep'")
}

// The watch took the only new session of the fenced database for the job's, and ended it.
func TestAnotherClientIsNotBlamed(t *testing.T) {
	t.Parallel()
	for name, address := range routes {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s, other := newShop(t), newShop(t)
			fenced := address(s)
			s.setenv("DATABASE_URL="+fenced, "WEB="+fenced)
			if name == "TCP" { // the server hides the port of another role
				s.setenv("WEB=" + other.url("postgres") + "&dbname=" + s.name)
			}
			u, _ := url.Parse(fenced)
			script := slowLogin + u.Port()
			if name == "socket" {
				script = `"$PYTHON" -c 'import socket, sys, time; s = socket.socket(socket.AF_UNIX); s.connect(sys.argv[1]); time.sleep(2)' ` +
					s.query("SELECT current_setting('unix_socket_directories') || '/.s.PGSQL.' || current_setting('port')")
			}
			job := s.fenced(`echo started;` + awaitFile("go") + script)
			job.awaitText("started")
			s.sh(`exec psql "$WEB" -Xc 'SELECT pg_sleep(3600)'`)
			s.awaitSession("wait_event = 'PgSleep'")
			s.signal("go")
			job.expect(0)
			s.awaitSession("wait_event = 'PgSleep'")
		})
	}
}

// The watch stopped a command for a report that it read with a read-only role.
func TestAnotherRoleIsStoppedOnlyIfItWrites(t *testing.T) {
	t.Parallel()
	s, other := newShop(t), newShop(t)
	s.exec("GRANT pg_read_all_stats TO " + s.name + "; GRANT SELECT, INSERT ON item TO " + other.name)
	s.setenv("REPORTS=" + other.url("postgres") + "&dbname=" + s.name)
	const direct = query + `-c 'INSERT INTO item VALUES (1)'; psql "$REPORTS" -Xc `
	s.fenced(direct+`'CREATE TEMP TABLE report AS TABLE item; SELECT pg_sleep(3)'`).expect(0, pastTheRelay)
	s.fenced(direct+`'SELECT pg_sleep(1); INSERT INTO item VALUES (9); SELECT pg_sleep(3600)'`).expect(1, pastTheRelay)
	s.want("SELECT sum(id) FROM item", "2")
}

// The watch misses a brief connection, so the run exited with 0 although its write was not fenced.
func TestCommandThatUsesNoRelayFails(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	s.setenv(allowUnused, "DIRECT="+routes["NAT"](s), "SECOND="+s.url("postgres"))
	s.fenced(`psql "$DIRECT" -Xc 'INSERT INTO item VALUES (1)'`).expect(1, unusedRelay, "only a guard", "--allow-unused-fence")
	s.fenced(`pg_isready -d "$DATABASE_URL"`).expect(1, unusedRelay)
	s.fenced(psql+`-c '\c postgres' -c SELECT`).expect(1, unusedRelay)
	s.sh(`holdfast elect "$NAME" --ttl 5m --stop-on-success --fence DATABASE_URL -- true`).expect(1, unusedRelay) // it repeated the command for ever
	s.fenced("exit 7").lacks(7, unusedRelay)
	s.fenced("true", "--allow-unused-fence").lacks(0, unusedRelay)
	s.fenced(psql+"-c SELECT", "--fence", "SECOND").lacks(0, unusedRelay)
}

func TestArgumentWithTheAddressIsRefused(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	const run = `holdfast run "$NAME" --ttl 5m --fence DATABASE_URL -- `
	keywords := fmt.Sprintf("host=localhost port=%d user=%s dbname=%[2]s", postgres.Port(), s.name)
	s.setenv("PGPASSWORD=" + password)
	for _, address := range []string{keywords, fmt.Sprintf("postgres://%s@localhost:%d/%[1]s", s.name, postgres.Port())} {
		s.setenv("DATABASE_URL=" + address)
		for _, command := range []string{`psql "$DATABASE_URL"`, `sh -c "psql '$DATABASE_URL' -c SELECT"`, `true "--url=$DATABASE_URL?sslmode=require"`} {
			s.sh(run+command).expect(64, "an argument has the database's direct address")
		}
		s.sh(run + `true "${DATABASE_URL}_copy"`).expect(0)
	}
}
