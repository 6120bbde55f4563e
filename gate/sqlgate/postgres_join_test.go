//go:build integration

package sqlgate_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/jackc/pgx/v5/stdlib"

	"holdfast/fence"
	"holdfast/gate/sqlgate"
	"holdfast/gate/sqlgate/pgxgate"
	"holdfast/internal/testkit/pgtest"
	"holdfast/internal/testkit/testwait"
)

func (a app) join(t fence.Token) string {
	return fmt.Sprintf(`CALL %s.holdfast_join('%s', pg_backend_pid())`, a.schema, t)
}

func (a app) leave(t fence.Token) string {
	return fmt.Sprintf(`CALL %s.holdfast_leave('%s')`, a.schema, t)
}

// raise returns the statement that raises a mark inside a transaction, as a test's arming does.
func (a app) raise(t fence.Token) string {
	return fmt.Sprintf(`SELECT %s.holdfast_guard_raise('%s')`, a.schema, t)
}

func (s session) pid() uint32 { return s.conn.PgConn().PID() }

func (s session) wantGone() {
	s.app.Helper()
	s.app.wantValue("0", fmt.Sprint(`SELECT count(*) FROM pg_stat_activity WHERE pid = `, s.pid()))
}

func (a app) guardByTemplate() {
	a.exec(`CREATE TABLE named (name text)`)
	a.must(sqlgate.GuardGroups(a.Context(), a.db, a.schema, "named", "{name}"))
}

func TestEveryRaiseEvicts(t *testing.T) {
	revocation, foreign := token(34), token(1)
	revocation.Mode, foreign.Domain = fence.Revocation, fence.Domain{9}
	for name, raise := range map[string]func(app){
		"SQL":          func(a app) { a.connect(a.arm(token(34))) },
		"replica role": func(a app) { a.connect(`SET session_replication_role = replica`, a.arm(token(34))) },
		"revocation":   func(a app) { a.connect(a.arm(revocation)) },
		"Arm":          func(a app) { a.must(a.gate.Arm(a.Context(), token(34))) },
		"Move": func(a app) {
			a.must(a.gate.Move(a.Context(), fence.Move{From: token(33).Domain, To: foreign.Domain, Token: foreign, Expected: []fence.Token{token(33)}}))
		},
		"move all": func(a app) {
			a.exec(`SELECT holdfast_guard_move($1, $2)`, token(33).Domain.String(), foreign.Domain.String())
		},
		"serializable": func(a app) { a.connect(`BEGIN ISOLATION LEVEL SERIALIZABLE`, a.raise(token(34)), `COMMIT`) },
		"immediate":    func(a app) { a.connect(`BEGIN; SET CONSTRAINTS ALL IMMEDIATE`, a.raise(token(34)), `COMMIT`) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			a := newApp(t)
			a.gate = a.goGate(a.db, "invoices")
			idle := a.connect(a.join(token(33)), increment, `DISCARD ALL`)
			busy := a.connect(a.join(token(33)), `BEGIN`, increment)
			busy.start(`COPY counter FROM STDIN`, "ClientRead")
			raise(a)
			idle.wantGone()
			busy.wantGone()
			a.connect().fails("ZHF1[25]", a.join(token(33)))
			a.wantCounter(1)
		})
	}
}

func TestSnapshotHidesNoJoin(t *testing.T) {
	a := newApp(t)
	for range 2 { // the lock's first join, and a later one
		successor := a.connect(`BEGIN ISOLATION LEVEL REPEATABLE READ`, `SELECT 1`)
		old := a.connect(a.join(token(33)))
		successor.fails("40001", a.raise(token(34)))
		old.run(a.leave(token(33)))
	}
}

func TestEvictionEndsNoBystander(t *testing.T) {
	a, copied := newApp(t), installApp(shopAt(t, pgtest.Shared(t).Database(t)))
	a.must(sqlgate.Install(t.Context(), a.db, sqlgate.Config{Schema: a.schema, Lock: "invoices", Slots: 2}))
	otherLock, otherSlot, foreign := tokenOf("prices", 1), token(1), token(99)
	otherSlot.Slot, foreign.Domain = 1, fence.Domain{9}
	holder, reused := a.connect(a.join(token(33))), a.connect(a.join(token(33)))
	a.exec(`UPDATE holdfast_join_session SET started = started - interval '1 hour' WHERE pid = $1`, reused.pid())
	bystanders := []session{
		reused,
		a.connect(a.join(token(33)), a.join(token(33)), a.leave(token(33))),
		a.connect(a.arm(otherLock), a.join(otherLock)),
		a.connect(a.arm(otherSlot), a.join(otherSlot)),
	}
	copied.exec(`INSERT INTO holdfast.holdfast_join_session SELECT * FROM json_populate_recordset(NULL::holdfast.holdfast_join_session, $1)`,
		a.value(`SELECT json_agg(j)::text FROM holdfast_join_session AS j`))
	copied.connect(copied.arm(token(34)))
	a.guardByTemplate()
	a.connect(a.arm(token(33)), `BEGIN`, a.carry(token(34)), `ROLLBACK`).fails("ZHF12", a.arm(foreign)).fails("ZHF12", a.carry(foreign))
	holder.run(increment).fails("leave that token first", a.arm(token(34)))

	a.connect(a.arm(token(34)))
	holder.wantGone()
	for _, s := range bystanders {
		s.run(increment)
	}
}

func TestRightToEvict(t *testing.T) {
	a := newApp(t)
	holder := a.newRole("holder", "")
	old := a.connectAs(holder).run(a.join(token(33)))
	revocation := token(34)
	revocation.Mode = fence.Revocation
	for i, options := range []string{"", "IN ROLE pg_signal_backend", "IN ROLE pg_read_all_stats"} {
		a.connectAs(a.newRole(fmt.Sprint("weak", i), options)).run(`SET lock_timeout = '50ms'`).
			fails(fmt.Sprintf("session %d, .*pg_signal_backend.*55P03", old.pid()), a.arm(revocation))
	}
	old.run(increment)
	for i, role := range []string{holder, a.newRole("strong", "IN ROLE pg_signal_backend, pg_read_all_stats")} {
		next := token(uint64(35 + i))
		a.connectAs(role).run(a.arm(next))
		old.wantGone()
		old = a.connectAs(holder).run(a.join(next))
	}
}

func TestEvictionAwaitsAnIndexBuild(t *testing.T) {
	t.Parallel()
	a := installApp(shopAt(t, pgtest.Shared(t).Database(t)))
	g := a.goGate(a.db, "invoices")
	writer, builder := a.connect(`BEGIN`, increment), a.connect(a.join(token(33)))
	builder.start(`CREATE UNIQUE INDEX CONCURRENTLY built ON counter (id, n)`, "virtualxid")
	a.connect().fails("building an index.*55P03", a.arm(token(34)))
	a.wantError("Evict", g.Evict(t.Context(), token(33), nil), sqlgate.ErrIndexBuild)
	armed := make(chan error, 1)
	go func() { armed <- g.Arm(t.Context(), token(34)) }()
	a.await(`SELECT number = 34 FROM holdfast.holdfast_gate_intent`)
	writer.run(`COMMIT`)
	a.must(<-armed)
	builder.wantGone()
	a.wantValue("true", `SELECT indisvalid FROM pg_index WHERE indexrelid = 'built'::regclass`)
}

func TestEvictionAwaitsAPreparedTransaction(t *testing.T) {
	a := newApp(t)
	name := "'" + a.schema + "'"
	old := a.connect(a.join(token(33)), `BEGIN`, increment, `PREPARE TRANSACTION `+name)
	a.must(old.conn.Close(t.Context()))
	a.await(`SELECT count(*) = 0 FROM pg_stat_activity WHERE pid = $1`, old.pid())
	a.connect(a.join(token(33)), a.leave(token(33)), `SET lock_timeout = '50ms'`).
		fails("prepared transaction.*55P03", a.arm(token(34))).run(`COMMIT PREPARED `+name, a.arm(token(34)))
}

// Leaving deleted the only record by which a successor could find the transaction.
func TestArmingAwaitsAPreparedTransactionAfterALeave(t *testing.T) {
	a := newApp(t)
	name := "'" + a.schema + "'"
	old := a.connect(a.join(token(33)), `BEGIN`, increment, `PREPARE TRANSACTION `+name, a.leave(token(33)))
	next := a.connect(`SET lock_timeout = '300 ms'`).fails("prepared transaction.*55P03", a.arm(token(34)))
	old.run(`COMMIT PREPARED ` + name) // it has left, so nobody has ended it
	next.run(`RESET lock_timeout`, a.arm(token(34)))
	a.wantValue("0", `SELECT count(*) FROM holdfast_join_session`)
}

// The drain only signalled the older session, which keeps its rows until it notices the signal.
func TestArmingAwaitsABusyTransaction(t *testing.T) {
	a := newApp(t)
	successor, old := a.connect(), a.connect(`BEGIN`, a.fence(token(33)), increment)
	old.conn.PgConn().Exec(context.Background(), `SELECT md5(v), md5(v), md5(v) FROM repeat(repeat('x', 10000), 2000) AS v, generate_series(1, 10000)`)
	a.await(`SELECT state = 'active' AND now() - query_start > '200 ms' FROM pg_stat_activity WHERE pid = $1`, old.pid())
	testwait.Until(t, "an arming", func() bool { return successor.try(a.armWithGrace(token(34), "0")) == nil })
	successor.run(`SELECT FROM counter FOR UPDATE NOWAIT`)
}

func TestJoinChecksItsConnection(t *testing.T) {
	t.Parallel()
	a := installApp(shopAt(t, pgtest.Shared(t).Database(t)))
	a.connect(`SET default_transaction_read_only = on; SET default_transaction_isolation = serializable`, a.join(token(33)), a.leave(token(33))).
		fails("ZHF31", a.leave(token(33))).fails("ZHF19", a.join(token(34))).fails("ZHF11", `CALL holdfast.holdfast_join(NULL, NULL)`).
		run(`BEGIN`).fails("2D000", a.join(token(33)))

	g := a.goGate(a.db, "invoices")
	join := func(dsn string, trust bool) error {
		conn, err := openPG(t, dsn).Conn(t.Context())
		a.must(err)
		defer conn.Close()
		return g.Join(t.Context(), conn, token(33), sqlgate.JoinOptions{TrustProxy: trust})
	}
	refuses := func(dsn, advice string) {
		if err := join(dsn, false); !errors.Is(err, sqlgate.ErrCannotFence) || !strings.Contains(err.Error(), advice) {
			t.Errorf("got %v, want ErrCannotFence with %q", err, advice)
		}
	}
	database := a.value(`SELECT current_database()`)
	pooled := pgtest.Shared(t).Pooler(t, "session")(database)
	refuses(pooled, "pooler")
	a.must(join(pooled, true))
	a.exec(`CREATE ROLE ` + database + ` LOGIN`)
	refuses(strings.Replace(a.dsn, "postgres@", database+"@", 1), "EXECUTE")
	a.exec(`ALTER TABLE holdfast.holdfast_gate_mark DROP CONSTRAINT holdfast_evict`)
	refuses(a.dsn, "gate sql install")
	a.dropFunctions()
	refuses(a.dsn, "gate sql install")
	a.must(sqlgate.Install(t.Context(), a.db, sqlgate.Config{}))
	a.must(join(a.dsn, false))
}

func TestJoinLeaveAndEvict(t *testing.T) {
	a, ctx := newApp(t), t.Context()
	g := a.goGate(a.db, "invoices")
	conn, err := a.pools[0].Conn(ctx)
	a.must(err)
	a.must(g.Join(ctx, conn, token(33), sqlgate.JoinOptions{}))
	own, left := a.connect(a.join(token(33))), a.connect(a.join(token(33)))
	a.must(g.Evict(ctx, token(33), []uint32{}))
	a.must(g.Evict(ctx, token(33), []uint32{1, own.pid()}))
	own.wantGone()
	a.must(g.Leave(ctx, conn, token(33)))
	a.must(pgxgate.Leave(ctx, g, left.conn.PgConn(), token(33)))
	a.must(g.Arm(ctx, token(34)))
	left.run(increment)

	a.must(g.Join(ctx, conn, token(34), sqlgate.JoinOptions{}))
	a.must(g.Arm(ctx, token(35)))
	if err := g.Leave(ctx, conn, token(34)); err == nil || a.pools[0].Stats().OpenConnections != 0 {
		t.Errorf("Leave after an eviction returned %v, or kept the connection", err)
	}
}

// The recipe of docs/guides/whole-job.md.
func TestPoolsJoinInTheirConnectHook(t *testing.T) {
	a, ctx := newApp(t), t.Context()
	g := a.goGate(a.db, "invoices")
	config, err := pgxpool.ParseConfig(a.dsn)
	a.must(err)
	config.AfterConnect = func(ctx context.Context, conn *pgx.Conn) error {
		return pgxgate.Join(ctx, g, conn.PgConn(), token(33), sqlgate.JoinOptions{})
	}
	pool, err := pgxpool.NewWithConfig(ctx, config)
	a.must(err)
	defer pool.Close()
	db := stdlib.OpenDB(*config.ConnConfig, stdlib.OptionAfterConnect(config.AfterConnect))
	defer db.Close()
	writes := []func() error{
		func() error { _, err := pool.Exec(ctx, increment); return err },
		func() error { _, err := db.Exec(increment); return err },
	}
	for _, write := range writes {
		a.must(write())
	}
	a.must(g.Arm(ctx, token(34)))
	for _, write := range writes {
		_ = write() // finds its connection closed
		if stale, ok := errors.AsType[*fence.StaleError](write()); !ok || stale.Seen.Number != 34 {
			t.Errorf("a reconnect got %v, want a stale token", stale)
		}
	}
	a.wantCounter(2)
}

// The first arming installs the gate, perhaps as the application's role.
func TestInstallNamesTheOwnerOfTheGate(t *testing.T) {
	s := shopAt(t, pgtest.Shared(t).Database(t))
	name := s.value(`SELECT current_database()`)
	s.exec(fmt.Sprintf(`CREATE ROLE %[1]s_app LOGIN; CREATE ROLE %[1]s_owner LOGIN; GRANT CREATE ON DATABASE %[1]s TO %[1]s_app, %[1]s_owner`, name))
	s.another(openPG(t, strings.Replace(s.dsn, "postgres@", name+"_app@", 1)))
	owner := openPG(t, strings.Replace(s.dsn, "postgres@", name+"_owner@", 1))
	for _, err := range []error{sqlgate.Install(t.Context(), owner, s.config()), sqlgate.GuardTable(t.Context(), owner, s.config(), "invoice")} {
		if err == nil || !strings.Contains(err.Error(), "belongs to role "+name+"_app") {
			t.Errorf("got %v, want the owner's name", err)
		}
	}
	s.exec(fmt.Sprintf(`GRANT %[1]s_app TO %[1]s_owner`, name))
	s.must(sqlgate.Install(t.Context(), owner, s.config()))
}
