//go:build integration && linux

package commandtest

import (
	"fmt"
	"net/url"
	"testing"

	"holdfast/driver/drivertest"
	"holdfast/internal/testkit/testwait"
)

const pastTheRelay = "past the relay"

// The Makefile's include overrides the variable. Directly, as in the control, the backfill completes.
func TestMakefileThatReloadsTheAddress(t *testing.T) {
	const backfill = "INSERT INTO item SELECT 1 FROM pg_advisory_xact_lock_shared(1)"
	for name, address := range map[string]func(*shop) string{
		"TCP":    func(s *shop) string { return s.url("postgres") },
		"socket": func(s *shop) string { return postgres.DSN(s.name) + "&user=" + s.name },
		"NAT": func(s *shop) string {
			u, _ := url.Parse(s.url("postgres"))
			proxy, _ := url.Parse("//" + drivertest.NewProxy(s.t, fmt.Sprint("127.0.0.1:", postgres.Port())).Addr())
			u.Host = "localhost:" + proxy.Port()
			return u.String()
		},
	} {
		t.Run(name, func(t *testing.T) {
			if name == "TCP" { // in the others, sessions of parallel tests would leave the database uncertain
				t.Parallel()
			}
			s := newShop(t)
			s.setenv("DATABASE_URL=" + address(s))
			s.sh(`cd "$SCRATCH"; echo "DATABASE_URL=$DATABASE_URL" >.env; printf 'include .env\nall:\n\t@psql "$(DATABASE_URL)" -Xqc "` + backfill + `"\n' >Makefile`).expect(0)
			const build = `make -s -C "$SCRATCH"`
			s.sh(build).expect(0)
			s.lacksWarning(s.fenced(build + " -e"))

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
	s.lacksWarning(s.fenced(`holdfast run inner --engine '` + s.url("postgres") + `' -- sleep 1`))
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
