//go:build integration

package sqlgate_test

import (
	"context"
	"database/sql"
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"holdfast/fence"
	"holdfast/gate/sqlgate"
	"holdfast/internal/testkit/testwait"
)

// An app is a schema with the gate, no guard, and a table of counters. Token 33 is armed.
type app struct{ *pgShop }

const increment = `UPDATE counter SET n = n + 1 WHERE id = 1`

func newApp(t *testing.T) app {
	r := newPG(t, t, "")
	return installApp(&pgShop{tester: tester{t, r.db}, pgResource: r})
}

func installApp(s *pgShop) app {
	s.must(sqlgate.Install(s.Context(), s.db, sqlgate.Config{Schema: s.schema}))
	s.exec(`CREATE TABLE counter (id int PRIMARY KEY, n int); INSERT INTO counter VALUES (1, 0), (2, 0)`)
	s.exec(s.arm(token(33)))
	return app{s}
}

// fence returns the statement that fences a transaction with tokens.
func (a app) fence(tokens ...fence.Token) string {
	texts := make([]string, len(tokens))
	for i, t := range tokens {
		texts[i] = t.String()
	}
	return fmt.Sprintf(`SELECT %s.holdfast_fence('{%s}')`, a.schema, strings.Join(texts, ","))
}

func (a app) armWithGrace(t fence.Token, grace string) string {
	return fmt.Sprintf(`CALL %s.holdfast_arm('%s', '%s')`, a.schema, t, grace)
}

// goGate opens a gate with the default limits.
func (a app) goGate(db *sql.DB, lock string) (g *sqlgate.Postgres) {
	c := a.config()
	c.Lock, c.Bound = lock, 0
	testwait.Until(a.T, "an open gate", func() bool { // a busy machine may exceed the default bound
		g, _ = sqlgate.NewPostgres(a.Context(), db, c)
		return g != nil
	})
	g.SetBound(testwait.Timeout)
	return g
}

func (a app) wantValue(want, query string) {
	a.Helper()
	if got := a.value(query); got != want {
		a.Errorf("%s: got %s, want %s", query, got, want)
	}
}

func (a app) wantCounter(want int) {
	a.Helper()
	a.wantValue(fmt.Sprint(want), `SELECT n FROM counter WHERE id = 1`)
}

// newRole creates a login role with the documented rights, and returns its name.
func (a app) newRole(name, options string) string {
	role := a.schema + "_" + name
	a.exec(fmt.Sprintf(`CREATE ROLE %[1]s LOGIN %[3]s; GRANT USAGE ON SCHEMA %[2]s TO %[1]s;
GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA %[2]s TO %[1]s`, role, a.schema, options))
	return role
}

// A session is one connection, on which a test runs transactions step by step.
type session struct {
	app  app
	conn *pgx.Conn
}

// connect opens a session and runs statements in it.
func (a app) connect(statements ...string) session {
	a.Helper()
	return a.connectAs("postgres").run(statements...)
}

func (a app) connectAs(role string) session {
	conn, err := pgx.Connect(a.Context(), strings.Replace(a.dsn, "postgres@", role+"@", 1))
	a.must(err)
	a.Cleanup(func() { _ = conn.PgConn().Conn().Close() })
	return session{a, conn}
}

func (s session) try(statement string) error {
	ctx, cancel := context.WithTimeout(s.app.Context(), testwait.Timeout)
	defer cancel()
	_, err := s.conn.Exec(ctx, statement)
	return err
}

func (s session) run(statements ...string) session {
	s.app.Helper()
	for _, statement := range statements {
		if err := s.try(statement); err != nil {
			s.app.Fatalf("%s: %v", statement, err)
		}
	}
	return s
}

// fails runs a statement that must fail with a message that matches pattern.
func (s session) fails(pattern, statement string) session {
	s.app.Helper()
	if err := s.try(statement); err == nil || !regexp.MustCompile(pattern).MatchString(err.Error()) {
		s.app.Errorf("%s: got %v, want %s", statement, err, pattern)
	}
	return s
}

// start sends a statement, reads no reply, and returns when the server has the given wait event.
func (s session) start(statement, waitEvent string) (finish func() error) {
	s.app.Helper()
	result := s.conn.PgConn().Exec(context.Background(), statement)
	s.app.await(`SELECT state = 'active' AND wait_event = $2 FROM pg_stat_activity WHERE pid = $1`, s.conn.PgConn().PID(), waitEvent)
	return result.Close
}
