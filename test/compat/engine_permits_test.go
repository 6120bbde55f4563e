//go:build integration

package compat

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"holdfast"
	"holdfast/engine/cluster"
	"holdfast/internal/harness/proc"
	"holdfast/internal/testkit/testbin"
	"holdfast/internal/testkit/testwait"
)

func TestFixturePglockPermits(t *testing.T) { withPermits.andLater(t, testFixturePglockPermits) }

func testFixturePglockPermits(t *testing.T, r release) {
	binary := testbin.Holdfast(t)
	dsn := r.fixturePostgres(t, "pglock-permits", func(t *testing.T, dsn string) {
		const full, report = "full --limit 2", "report --shared"
		for _, lock := range []string{full, full, "roomy --limit 2", report, report} {
			args := append([]string{binary, "run", "--ttl", "1h", "--engine", dsn}, strings.Fields(lock)...)
			holder := &proc.Program{Args: append(args, "--", "sh", "-c", "echo held; exec sleep 100")}
			check(t, holder.Start())
			t.Cleanup(holder.Kill)
			must(holder.AwaitOutput(regexp.MustCompile("held")))(t)
		}
		// The fixture must outlast every lease.
		must(openDB(t, "pgx", dsn).Exec(`UPDATE holdfast.holdfast_lock_session SET ttl = interval '100 years'`))(t)
	})
	expectOnEngine(t, binary, dsn, "run full --limit 2 --no-wait -- true", 75, "")
	expectOnEngine(t, binary, dsn, "run roomy --limit 2 --no-wait -- true", 0, "^$")
	expectOnEngine(t, binary, dsn, "lock get report", 0, ", shared")
	expectOnEngine(t, binary, dsn, "run report --no-wait -- true", 75, "")
}

// A new column or state would make the upgrade wait for the dump, and stop all renewals behind it.
func TestTheUpgradeToPermitsRunsBesideAHolderAndADump(t *testing.T) {
	t.Parallel()
	s := newEngineSite(t, engineRevisionFile(5))
	renew, finish := s.hold(s.address("postgres"))
	defer finish()
	dump := must(s.db.Begin())(t)
	defer dump.Rollback()
	var tables string
	check(t, dump.QueryRow(`SELECT string_agg('holdfast.' || tablename, ', ') FROM pg_tables WHERE schemaname = 'holdfast'`).Scan(&tables))
	must(dump.Exec(`LOCK TABLE ` + tables + ` IN ACCESS SHARE MODE`))(t)

	// Revision 5 would ignore the limit.
	expectOnEngine(t, s.current, s.address(s.name), "run partner --limit 2 -- true", 1, "run: holdfast engine install")
	installEngine(t, s.current, s.dsn)
	expectOnEngine(t, s.current, s.address(s.name), "run partner --limit 2 -- true", 0, "^$")
	expectOnEngine(t, s.current, s.dsn, "run kept --shared --no-wait -- true", 75, "")
	renew()
}

func TestReleasedClientsNeverHoldBesideAPermitOrAReader(t *testing.T) {
	for name, options := range map[string]cluster.AcquireOptions{"permits": {Limit: 3}, "readers": {Shared: true}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s, released := newEngineSite(t, ""), lastRelease().binary(t)
			locker := must(s.connect(s.address("postgres")))(t)
			var grants []*holdfast.Grant
			for range 2 {
				grants = append(grants, must(locker.Acquire(t.Context(), name, must(options.Option())(t), holdfast.UntilClose()))(t))
			}
			for _, number := range []int{1, 2} {
				expectOnEngine(t, s.current, s.dsn, fmt.Sprint("lock revoke ", name, " --token ", number), 0, "revoked")
			}
			expectOnEngine(t, released, s.dsn, "lock list", 0, name)
			expectOnEngine(t, released, s.dsn, "lock get "+name, 0, name)
			for _, g := range grants {
				expectOnEngine(t, released, s.dsn, "run "+name+" --wait 1s -- true", 75, "")
				expectOnEngine(t, released, s.dsn, "run "+name+" --once-for k --no-wait -- true", 75, "")
				_ = g.Release(t.Context()) // it may have learned of its revocation
			}
			testwait.Until(t, "the releases", func() (isFree bool) {
				const free = `SELECT count(*) = 0 FROM holdfast.holdfast_lock_request WHERE state IN ('waiting', 'held')`
				return s.db.QueryRow(free).Scan(&isFree) == nil && isFree
			})
			expectOnEngine(t, released, s.dsn, "run "+name+" --once-for k --wait 5m -- true", 0, "^$")
		})
	}
}

// A call that waits for a lock's row goes on in revision 5, which knows no holder but an exclusive one.
func TestACallThatIsStalledAcrossTheUpgradeHoldsBesideNoReader(t *testing.T) {
	t.Parallel()
	s := newEngineSite(t, engineRevisionFile(5))
	must(s.db.Exec(`INSERT INTO holdfast.holdfast_lock VALUES ('report', 0);
SELECT holdfast.holdfast_lock_open(id, 3600000, 'channel', '', '') FROM unnest(ARRAY['old', 'new']) AS id`))(t)
	reader := must(s.db.Begin())(t)
	defer reader.Rollback()
	must(reader.Exec(`SELECT FROM holdfast.holdfast_lock WHERE name = 'report' FOR UPDATE`))(t)
	stalled := make(chan string, 1)
	go func() {
		var state string
		err := s.db.QueryRow(`SELECT holdfast.holdfast_lock_acquire('old', 0, 1, 'report', false)->>'state'`).Scan(&state)
		stalled <- fmt.Sprint(state, " ", err)
	}()
	testwait.Until(t, "the stalled call", func() (isStalled bool) {
		const waits = `SELECT count(*) > 0 FROM pg_stat_activity WHERE datname = current_database() AND wait_event_type = 'Lock'`
		return s.db.QueryRow(waits).Scan(&isStalled) == nil && isStalled
	})

	installEngine(t, s.current, s.dsn)
	must(reader.Exec(`LOCK TABLE holdfast.holdfast_lock_request IN ACCESS SHARE MODE; -- this makes it see the upgrade
SET LOCAL holdfast.terms = 'shared'; SELECT holdfast.holdfast_lock_acquire('new', 0, 1, 'report', false)`))(t)
	check(t, reader.Commit())
	wantText(t, <-stalled, "waiting <nil>")
	expectOnEngine(t, s.current, s.dsn, "lock get report", 0, `, shared(?s:.*)waiting\W+1`)
}
