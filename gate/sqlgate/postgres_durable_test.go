//go:build integration

package sqlgate_test

import (
	"errors"
	"fmt"
	"log/slog"
	"testing"
	"time"

	"holdfast/fence"
	"holdfast/gate/sqlgate"
	"holdfast/internal/testkit/pgtest"
	"holdfast/internal/testkit/testutil"
	"holdfast/internal/testkit/testwait"
)

// With synchronous_commit off, a crash loses the last commits unless they ask for a flush. Each way
// to change the record gets its own crash, because a later flush would cover an earlier commit.
func TestPostgresMarksSurviveAsynchronousCommits(t *testing.T) {
	c := testutil.Must(pgtest.Start("synchronous_commit=off", "wal_writer_delay=10s", "bgwriter_delay=10s"))(t)
	t.Cleanup(func() { testutil.Check(t, c.Stop()) })
	db := openPG(t, c.DSN("postgres"))
	exec := func(format string, args ...any) { testutil.Must(db.Exec(fmt.Sprintf(format, args...)))(t) }
	survives := func(what string) {
		const record = `SELECT coalesce(string_agg(active || ' ' || token, ', ' ORDER BY token), '') FROM holdfast.holdfast_gate JOIN holdfast.holdfast_gate_mark USING (lock)`
		var before, after string
		testutil.Check(t, db.QueryRow(record).Scan(&before))
		testutil.Check(t, errors.Join(db.Close(), c.End(), c.Run()))
		db = openPG(t, c.DSN("postgres"))
		testutil.Check(t, db.QueryRow(record).Scan(&after))
		if after != before {
			t.Fatalf("a crash undid %s: got %q, want %q", what, after, before)
		}
		// On a busy machine, the WAL writer's first round could otherwise flush the next commit.
		testwait.Until(t, "the WAL writer to sleep", func() (asleep bool) {
			testutil.Check(t, db.QueryRow(`SELECT EXISTS (SELECT FROM pg_stat_activity WHERE wait_event = 'WalWriterMain')`).Scan(&asleep))
			return asleep
		})
	}
	testutil.Check(t, sqlgate.Install(t.Context(), db, sqlgate.Config{}))

	exec(`CALL holdfast.holdfast_arm('%s')`, token(1))
	survives("the first arming")
	exec(`CALL holdfast.holdfast_arm('%s')`, token(2))
	survives("an arming in one transaction")

	order := token(3)
	order.Lock = "order/1"
	exec(`CALL holdfast.holdfast_arm('%s')`, order) // for the move of all locks

	moved := token(4)
	moved.Domain[0]++
	g := testutil.Must(sqlgate.NewPostgres(t.Context(), db, sqlgate.Config{Lock: moved.Lock, Bound: time.Minute, Logger: slog.New(slog.DiscardHandler)}))(t)
	testutil.Check(t, g.Move(t.Context(), fence.Move{From: order.Domain, Expected: []fence.Token{token(2)}, To: moved.Domain, Token: moved}))
	survives("a move")
	exec(`SELECT holdfast.holdfast_guard_move('%s', '%s')`, order.Domain, moved.Domain)
	survives("a move of all locks")
}
