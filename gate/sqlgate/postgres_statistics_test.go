//go:build integration

package sqlgate_test

import (
	"fmt"
	"testing"

	"holdfast/gate/sqlgate"
	"holdfast/internal/testkit/pgtest"
	"holdfast/internal/testkit/testutil"
	"holdfast/internal/testkit/testwait"
)

// PostgreSQL does not normalize the literals of a CALL, so each join and each leave was a new entry.
// The command's --fence makes the same calls.
func TestJobsAddNoEntriesToStatementStatistics(t *testing.T) {
	cluster := testutil.Must(pgtest.Start("shared_preload_libraries=pg_stat_statements"))(t)
	t.Cleanup(func() { testutil.Check(t, cluster.Stop()) })
	ctx := t.Context()
	db := testutil.OpenDB(t, "pgx", cluster.DSN("postgres"))
	db.SetMaxIdleConns(0) // each job has another process ID
	testutil.Must(db.Exec(`CREATE EXTENSION pg_stat_statements`))(t)
	testutil.Check(t, sqlgate.Install(ctx, db, sqlgate.Config{}))
	entriesAfter := func(from, to int) (entries int) {
		for i := from; i < to; i++ {
			lock := fmt.Sprintf("order/%d*/'ü'holdfast_2=1", i/2)
			token := tokenOf(lock, uint64(i+1))
			var gate *sqlgate.Postgres
			testwait.Until(t, "an open gate", func() bool { // a busy machine may exceed the default bound
				gate, _ = sqlgate.NewPostgres(ctx, db, sqlgate.Config{Lock: lock})
				return gate != nil
			})
			gate.SetBound(testwait.Timeout)
			testutil.Check(t, gate.Arm(ctx, token))
			conn := testutil.Must(db.Conn(ctx))(t)
			testutil.Check(t, gate.Join(ctx, conn, token, sqlgate.JoinOptions{}))
			testutil.Check(t, gate.Leave(ctx, conn, token))
			testutil.Check(t, conn.Close())
		}
		const count = `SELECT count(*) FROM pg_stat_statements WHERE query NOT LIKE '%pg_stat_statements%'`
		testutil.Check(t, db.QueryRow(count).Scan(&entries))
		return entries
	}
	if before, after := entriesAfter(0, 4), entriesAfter(4, 14); after != before {
		t.Errorf("ten jobs have added %d entries", after-before)
	}
}
