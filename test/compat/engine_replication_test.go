//go:build integration

package compat

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"holdfast/fence"
	"holdfast/internal/testkit/pgtest"
	"holdfast/internal/testkit/testbin"
	"holdfast/internal/testkit/testwait"
)

// A replication is two servers, of which the second subscribes to all tables of the first.
type replication struct {
	t                     *testing.T
	publisher, subscriber *engineSite
}

func newReplication(t *testing.T) replication {
	t.Parallel()
	start := func() *engineSite {
		server := must(pgtest.Start("wal_level=logical", "wal_retrieve_retry_interval=100"))(t)
		t.Cleanup(func() { check(t, server.Stop()) })
		s := &engineSite{t: t, dsn: server.TCP("postgres"), current: testbin.Holdfast(t)}
		s.db = openDB(t, "pgx", s.dsn)
		s.exec(`CREATE TABLE invoice (id int PRIMARY KEY)`)
		return s
	}
	r := replication{t, start(), start()}
	r.publisher.exec(`CREATE PUBLICATION everything FOR ALL TABLES`)
	r.subscriber.exec(`CREATE SUBSCRIPTION replica CONNECTION '` + r.publisher.dsn + `' PUBLICATION everything`)
	return r
}

// sh runs a script that must succeed.
func (s *engineSite) sh(script string) (output string) {
	s.t.Helper()
	program := shell(s.t, s.dsn, script)
	check(s.t, program.Run())
	return program.Output()
}

// bill runs a fenced job that writes, and returns its token.
func (s *engineSite) bill(binary, key, statement string) fence.Token {
	s.t.Helper()
	output := s.sh(binary + ` run billing --once-for ` + key + ` --fence DATABASE_URL -- sh -ec '
		psql "$DATABASE_URL" -Xq -v ON_ERROR_STOP=1 \
			-c "INSERT INTO invoice SELECT count(*) FROM invoice; ` + statement + `"
		echo "$HOLDFAST_TOKEN"'`)
	return must(fence.ParseToken(regexp.MustCompile(`(?m)^\d+@\S+$`).FindString(output)))(s.t)
}

// holdLong makes the job's hold long enough for the history.
const holdLong = `UPDATE holdfast.holdfast_request SET since = since - make_interval(mins => 1)`

func (r replication) refresh() { r.subscriber.exec(`ALTER SUBSCRIPTION replica REFRESH PUBLICATION`) }

// catchUp waits until the subscriber has all changes, and has copied all tables but some.
func (r replication) catchUp(unsynced string) {
	r.t.Helper()
	r.publisher.exec(`INSERT INTO invoice SELECT count(*) FROM invoice`)
	const invoices = `SELECT count(*) FROM invoice`
	testwait.Until(r.t, "the subscriber", func() bool {
		return r.subscriber.value(invoices) == r.publisher.value(invoices) &&
			r.subscriber.value(`SELECT coalesce(string_agg(srrelid::regclass::text, ' '), '')
FROM pg_subscription_rel WHERE srsubstate <> 'r'`) == unsynced
	})
}

// switchOver checks that the subscriber continues the publisher's engine.
func (r replication) switchOver() {
	r.t.Helper()
	r.publisher.bill("holdfast", "before-the-copy", holdLong)
	r.refresh()
	r.catchUp("")
	last := r.publisher.bill("holdfast", "after-the-copy", holdLong)
	r.catchUp("")
	const runs = `SELECT string_agg(r::text, ' ' ORDER BY lock, key, attempt) FROM holdfast.holdfast_outcome AS r`
	wantText(r.t, r.subscriber.value(runs), r.publisher.value(runs))

	r.subscriber.exec(`DROP SUBSCRIPTION replica`)
	wantSuccessor(r.t, last, r.subscriber.bill("holdfast", "after-the-switch", holdLong))
	r.subscriber.expect("run billing --once-for before-the-copy -- true", 75, "succeeded")
	wantText(r.t, r.subscriber.value(`SELECT count(*) FROM holdfast.holdfast_history WHERE NOT is_loss`), "3")
}

const (
	asPublisher  = `PGOPTIONS='-c holdfast.publish=on' `
	asSubscriber = `PGOPTIONS='-c holdfast.subscriber=on' `
	withGate     = ` engine install --job-role postgres`
)

// An install on the subscriber wrote a domain of its own, so the gate refused its tokens after the switch.
func TestSwitchToALogicalReplica(t *testing.T) {
	for _, name := range []string{"installed", "by replayed migrations"} {
		t.Run(name, func(t *testing.T) {
			r := newReplication(t)
			r.publisher.expect(withGate, 1, "on each subscriber first")
			binaries := []string{testbin.Holdfast(t)}
			if name != "installed" {
				binaries = []string{lastOldEngine.binary(t), testbin.Holdfast(t)}
			}
			for _, binary := range binaries {
				r.subscriber.sh(binary + withGate)
				r.publisher.sh(asPublisher + binary + withGate)
			}
			r.switchOver()
		})
	}
}

// newOldReplication has the engine of 0.15.0 on both servers. Each install has written its own domain, so the
// subscriber cannot copy that table.
func newOldReplication(t *testing.T) (r replication, released string) {
	r, released = newReplication(t), lastOldEngine.binary(t)
	r.subscriber.sh(released + withGate)
	r.publisher.sh(asPublisher + released + withGate)
	r.refresh()
	r.catchUp("holdfast.holdfast_lock_domain")
	return r, released
}

// migrate installs on the publisher, and then on the subscriber as soon as that allows it.
func (r replication) migrate() {
	r.t.Helper()
	r.publisher.sh(asPublisher + "holdfast engine install")
	testwait.Until(r.t, "the subscriber's migration", func() bool {
		output := r.subscriber.sh(asSubscriber + "holdfast engine install || true")
		if !strings.Contains(output, "was migrated") && !strings.Contains(output, notStopped) {
			r.t.Fatalf("on the subscriber: %s", output)
		}
		return strings.Contains(output, "was migrated")
	})
}

const notStopped = "has not stopped at the publisher's migration"

// If the subscriber came first, one more call of an old program stopped the whole subscription for good.
func TestMigrationOfAReplicatedEngine(t *testing.T) {
	for _, disablesOnError := range []bool{false, true} {
		t.Run(fmt.Sprint("disable_on_error=", disablesOnError), func(t *testing.T) {
			r, released := newOldReplication(t)
			unsynced := "holdfast.holdfast_lock_domain"
			if disablesOnError {
				r.subscriber.exec(`TRUNCATE ` + unsynced)
				unsynced = ""
				r.catchUp(unsynced)
				r.subscriber.exec(`ALTER SUBSCRIPTION replica SET (disable_on_error = true)`)
			}
			earlier := r.publisher.bill(released, "old", "")
			r.catchUp(unsynced)

			output := r.subscriber.sh(asSubscriber + "holdfast engine install || true")
			if !strings.Contains(output, notStopped) {
				t.Fatalf("before the publisher's migration: %s", output)
			}
			r.subscriber.expect("engine install", 1, "publisher first.*holdfast.subscriber=on")
			r.publisher.expect("engine install", 1, "here first.*holdfast.publish=on")
			expectOnEngine(t, released, r.publisher.dsn, "run billing --once-for failed -- false", 1, "")
			r.publisher.exec(oldUnendedRuns)
			endOldLeases(t, r.publisher.dsn)

			r.migrate()
			r.subscriber.exec(`ALTER SUBSCRIPTION replica ENABLE`)
			r.refresh()
			if !disablesOnError {
				r.subscriber.exec(`DROP TABLE holdfast.holdfast_unsynced_lock_domain`)
			}
			r.switchOver()
			wantSuccessor(t, earlier, nextToken(t, r.subscriber.current, r.subscriber.dsn, "billing"))
			r.subscriber.expect("run billing --once-for old -- true", 75, "succeeded")
			r.subscriber.expect("job check", 1, "(?s)billing.*running.*unconfirmed")
		})
	}
}

// The subscription must stop at a migration that has no row to change in the tables that the publication lists.
func TestMigrationOfAnEmptyReplicatedEngine(t *testing.T) {
	r, _ := newOldReplication(t)
	const tables = `SELECT string_agg(oid::regclass::text, ', ') FROM pg_class
WHERE relkind = 'r' AND relpersistence = 'p' AND relnamespace::regnamespace::text IN ('public', 'holdfast')`
	r.publisher.exec(`DROP PUBLICATION everything;
CREATE PUBLICATION everything FOR TABLE ` + r.publisher.value(tables))
	r.migrate()
	r.publisher.exec(`ALTER PUBLICATION everything SET TABLE ` + r.publisher.value(tables))
	r.switchOver()
}
