//go:build integration

package sqlgate_test

import (
	"database/sql"
	"fmt"
	"testing"

	"github.com/jackc/pgx/v5"

	"holdfast/gate/sqlgate"
	"holdfast/internal/testkit/pgtest"
)

// BenchmarkGuardedInsert compares the two ways past a guard. Each takes one round trip.
func BenchmarkGuardedInsert(b *testing.B) {
	must := func(err error) {
		if err != nil {
			b.Fatal(err)
		}
	}
	const insert = "INSERT INTO item VALUES (1)"
	t := token(33)
	for _, c := range []struct{ name, setUp, write string }{
		{"joined", fmt.Sprintf("CALL holdfast.holdfast_join('%s', NULL)", t), insert},
		{"block", "SELECT", fmt.Sprintf("SELECT holdfast.holdfast_fence(ARRAY['%s']); %s", t, insert)},
	} {
		b.Run(c.name, func(b *testing.B) {
			dsn := pgtest.Shared(b).Database(b)
			db, err := sql.Open("pgx", dsn)
			must(err)
			defer db.Close()
			conn, err := pgx.Connect(b.Context(), dsn)
			must(err)
			defer conn.Close(b.Context())
			exec := func(text string) { must(conn.PgConn().Exec(b.Context(), text).Close()) }
			exec("CREATE TABLE item (id int)")
			must(sqlgate.GuardTable(b.Context(), db, sqlgate.Config{Lock: t.Lock}, "item"))
			exec(fmt.Sprintf("CALL holdfast.holdfast_arm('%s')", t))
			exec(c.setUp)
			for b.Loop() {
				exec(c.write)
			}
		})
	}
}
