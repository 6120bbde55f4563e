//go:build integration

package sqlgate_test

import (
	"context"
	"database/sql"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/stdlib"

	"holdfast/fence"
	"holdfast/gate/sqlgate"
	"holdfast/internal/testkit/pgtest"
	"holdfast/internal/testkit/testutil"
)

// require returns a statement that fails unless condition is true.
func require(condition string) string { return `DO $$ BEGIN ASSERT ` + condition + `; END $$` }

const noTimeouts = `NOT EXISTS (SELECT FROM pg_settings WHERE name LIKE '%timeout' AND setting <> reset_val)`

func TestOneInstallFencesAnyLock(t *testing.T) {
	a := newApp(t)
	a.endNobody()
	for i, level := range []string{"READ COMMITTED", "REPEATABLE READ", "SERIALIZABLE"} {
		begin := `BEGIN ISOLATION LEVEL ` + level
		old, next, other := tokenOf(level, 1), tokenOf(level, 2), tokenOf("other "+level, 1)
		s := a.connect(increment).fails("ZHF19", a.fence(old)).run(a.arm(old), a.arm(other))

		// Writers of different rows do not conflict in the gate's tables.
		second := a.connect(begin, a.fence(other), `INSERT INTO ledger (token) VALUES ('')`)
		s.run(begin, a.fence(old), require(noTimeouts), increment, `COMMIT`)
		second.run(`COMMIT`, begin, `SELECT 1`) // a snapshot that hides the next intent

		s.run(begin, a.fence(old), increment)
		a.exec(a.arm(next))
		s.fails("ZHF01|40001", `COMMIT`).fails("ZHF15", a.fence(old))
		second.fails("ZHF15|40001", a.fence(old))
		a.wantCounter(2 * (i + 1))
	}
}

// The gate's query fixed the snapshot, so a block missed the writes that its LOCK TABLE had waited for.
func TestLockTableUnderAnOlderSnapshot(t *testing.T) {
	a := newApp(t)
	const lock, write = `LOCK TABLE ledger IN SHARE MODE`, `INSERT INTO ledger (token) VALUES ('')`
	fenced := a.fence(token(33))
	for _, level := range []string{"REPEATABLE READ", "SERIALIZABLE"} {
		begin := `BEGIN ISOLATION LEVEL ` + level
		writer := a.connect(`BEGIN`, write)
		s := a.connect(begin, fenced)
		writer.run(`COMMIT`)
		s.run(lock, increment).fails("25000", `COMMIT`)
		s.run(begin, fenced, lock, increment).fails("READ COMMITTED.*25000", `COMMIT`) // even without another writer

		for _, harmless := range [][2]string{
			{`BEGIN; ` + fenced, lock},
			{begin + `; ` + lock + `; ` + fenced, `TABLE ledger`},
			{begin + `; ` + fenced, `TRUNCATE ledger`},
			{begin + `; ` + fenced, `CREATE INDEX ON ledger (token)`},
			{begin + `; ` + fenced, write},
		} {
			s.run(harmless[0])
			writer.run(`SELECT pg_current_xact_id()`)
			s.run(harmless[1], `COMMIT`)
		}
	}
	a.wantCounter(0)
}

// The server then quotes the names of types, and the gate took its own tables for foreign ones.
func TestGateWithQuotedIdentifiers(t *testing.T) {
	db := testutil.OpenDB(t, "pgx", pgtest.Shared(t).Database(t)+"&quote_all_identifiers=on")
	config := sqlgate.Config{Lock: token(1).Lock, Bound: time.Minute}
	testutil.Must(db.Exec(testutil.Must(sqlgate.InstallSQL(config))(t)))(t)
	gate := testutil.Must(sqlgate.NewPostgres(t.Context(), db, config))(t)
	testutil.Check(t, gate.Arm(t.Context(), token(1)))
}

func TestFenceKeepsEveryCheck(t *testing.T) {
	a, other := newApp(t), newApp(t)
	a.endNobody()
	other.endNobody()
	s := a.connect().fails("ZHF10", a.fence()).fails("ZHF11", `SELECT holdfast_fence('{NULL}')`)
	s.fails("ZHF04", fmt.Sprintf(`SELECT holdfast_fence('{%s}', '%s')`, token(33), a.value(a.fence(token(33)))))
	s.run(`BEGIN READ ONLY`, a.fence(token(33)), `COMMIT`)

	s.run(`BEGIN`, a.fence(token(33)), other.fence(token(33)), increment)
	other.exec(other.arm(token(34)))
	s.fails("ZHF01", `COMMIT`)

	s.run(`BEGIN; SAVEPOINT s`, a.fence(token(33)), `ROLLBACK TO s`, `TRUNCATE counter`, a.fence(token(33)))
	a.exec(a.arm(token(34)))
	s.fails("ZHF01", `COMMIT`)

	s.run(`BEGIN`, a.fence(token(34)), increment, `SET TRANSACTION READ ONLY`, a.fence(token(34)))
	a.exec(a.arm(token(35)))
	s.fails("ZHF01|25006", `COMMIT`)
	a.wantCounter(0)
}

func TestFenceOfAThousandTokens(t *testing.T) {
	a := newApp(t)
	tokens := make([]fence.Token, 1000)
	for i := range tokens {
		tokens[i] = tokenOf(fmt.Sprint("c/", i), 1)
		a.exec(a.arm(tokens[i]))
	}
	// One message, because these transactions have the idle limit.
	s := a.connect(strings.Join([]string{
		a.fence(tokens[:32]...), require(noTimeouts), a.fence(tokens...), require(`NOT ` + noTimeouts), increment,
		require(`(SELECT count(*) FROM pg_locks WHERE pid = pg_backend_pid() AND locktype = 'advisory') = 32`),
	}, ";"))
	s.run(`BEGIN`, strings.Replace(a.fence(tokens...), ")", ", idle => '1 hour')", 1), increment)
	a.exec(a.arm(tokenOf("c/500", 2)))
	s.fails("ZHF01", `COMMIT`)
	a.wantCounter(1)
}

func TestArmingLeavesNothingBehind(t *testing.T) {
	a := newApp(t)
	s := a.connect(a.arm(token(34)), a.fence(token(34)))
	s.run(require(`NOT EXISTS (SELECT FROM pg_settings WHERE source = 'session' AND setting <> reset_val) AND current_setting('holdfast.token') = ''
	AND NOT EXISTS (SELECT FROM pg_locks WHERE pid = pg_backend_pid() AND locktype = 'advisory')`))
	// Arming again neither commits nor waits, although the holder has locked the mark.
	holder := a.connect(`BEGIN`, a.fence(token(34)), `SET CONSTRAINTS ALL IMMEDIATE`)
	s.run(`BEGIN`, increment, a.arm(token(34)), `ROLLBACK`)
	holder.run(`COMMIT`)
	a.wantCounter(0)
}

func TestParserAgreesWithTheReleasedOne(t *testing.T) {
	s := newReleasedShop(t)
	s.must(sqlgate.Install(t.Context(), s.db, sqlgate.Config{Schema: "latest"}))
	texts := offers("größe:7 a.b@100%")
	for _, valid := range []string{token(33).String(), tokenOf("ö/%", 1<<63-1).String(), strings.Replace(token(1).String(), "x0", "s4294967295e", 1)} {
		texts = append(texts, valid+strings.Repeat("n", 504), valid+strings.Repeat("n", 505))
		for i := range len(valid) {
			texts = append(texts, valid[:i], valid[:i]+valid[i+1:])
			for _, c := range strings.Split("019aeFxr.@%- é\n", "") {
				texts = append(texts, valid[:i]+c+valid[i:], valid[:i]+c+valid[i+1:])
			}
		}
	}
	if differ := s.value(`SELECT coalesce(string_agg(t, ' '), 'none') FROM unnest($1::text[]) AS t
WHERE holdfast.holdfast_guard_parse(t)::text <> latest.holdfast_guard_parse(t)::text`, texts); differ != "none" {
		t.Errorf("the parsers differ on %s", differ)
	}
}

// A statementCounter counts the statements of a pool.
type statementCounter struct{ atomic.Int64 }

func (c *statementCounter) TraceQueryStart(ctx context.Context, _ *pgx.Conn, _ pgx.TraceQueryStartData) context.Context {
	c.Add(1)
	return ctx
}

func (*statementCounter) TraceQueryEnd(context.Context, *pgx.Conn, pgx.TraceQueryEndData) {}

func TestPostgresRoundTrips(t *testing.T) {
	a := newApp(t)
	var sent statementCounter
	config := testutil.Must(pgx.ParseConfig(a.dsn))(t)
	config.Tracer = &sent
	db := stdlib.OpenDB(*config)
	defer db.Close()
	want := func(what string, n int64, err error) {
		t.Helper()
		if got := sent.Swap(0); got != n || err != nil {
			t.Errorf("%s took %d statements (%v), want %d", what, got, err, n)
		}
	}
	a.another(db)
	sent.Store(0)
	g := a.another(db)
	want("the pool's second gate", 2, nil)
	want("the first arming", 3, g.Arm(t.Context(), token(34)))
	want("a later arming", 1, g.Arm(t.Context(), token(35)))
	want("an empty transaction", 4, g.Do(t.Context(), token(35), nil, func(context.Context, *sql.Tx) error { return nil }))
}

func TestPausedOpenerBlocksNoOther(t *testing.T) {
	a := newApp(t)
	a.another(a.pools[0])
	a.connect(`BEGIN`, `SELECT FROM holdfast_gate WHERE lock = '' FOR NO KEY UPDATE`) // as a released program does
	a.another(a.pools[1])
}
