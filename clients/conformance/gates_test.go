//go:build integration && linux

package conformance

import (
	"database/sql"
	"log/slog"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"

	_ "github.com/jackc/pgx/v5/stdlib"

	"holdfast"
	"holdfast/fence"
	"holdfast/gate/door"
	"holdfast/gate/httpgate"
	"holdfast/gate/sqlgate"
	"holdfast/internal/testkit/pgtest"
	"holdfast/internal/testkit/testutil"
)

var quiet = slog.New(slog.DiscardHandler)

// A counter is a row in a PostgreSQL table that requires the tokens of one lock.
type counter struct {
	url  string
	db   *sql.DB
	gate *sqlgate.Postgres
}

func newCounter(t *testing.T, lock string) *counter {
	server := pgtest.Shared(t)
	name := strings.TrimPrefix(must(url.Parse(server.Database(t)))(t).Path, "/")
	c := &counter{url: server.TCP(name)}
	c.db = testutil.OpenDB(t, "pgx", c.url)
	must(c.db.Exec(`CREATE TABLE counter (n integer); INSERT INTO counter VALUES (0)`))(t)
	config := sqlgate.Config{Lock: lock, Logger: quiet, Bound: patience / 2} // also limits connecting
	check(t, sqlgate.GuardTable(t.Context(), c.db, config, "counter"))
	c.gate = must(sqlgate.NewPostgres(t.Context(), c.db, config))(t)
	return c
}

func (c *counter) read(t *testing.T) (n int) {
	check(t, c.db.QueryRow(`SELECT n FROM counter`).Scan(&n))
	return n
}

// write runs a statement through the grant's gate until there is a verdict. On a busy
// machine, PostgreSQL can end the transaction for being idle.
func (r *request) write(c command) (e event) {
	r.s.Helper()
	c.Op = "write"
	for range 5 {
		if e = r.call(c, "written"); e.Error == "" || e.Error == "Refused" || e.Error == "LockLost" {
			break
		}
	}
	return e
}

// httpGate serves a gate for the stage's lock, and returns it with its URL.
func (s *stage) httpGate() (*door.Door, string) {
	d := must(door.New(s.ctx, door.Config{Lock: s.lock, Marks: door.MemoryMarks(), Logger: quiet}))(s)
	server := httptest.NewServer(httpgate.Endpoint(d))
	s.Cleanup(server.Close)
	return d, server.URL
}

// refusingGate returns the URL of a gate whose mark is above all tokens of this test.
func (s *stage) refusingGate() string {
	g := s.rivalHolds()
	g.release()
	high := g.grant.Token()
	high.Number += 1 << 40
	d, url := s.httpGate()
	check(s, d.Arm(s.ctx, high))
	return url
}

// gatesAreArmedInOrder: gates are armed before the block starts. A gate that refuses
// costs the grant, and the gates after it are left alone.
func gatesAreArmedInOrder(s *stage) {
	a := s.start(longTTL)
	anchor := a.anchor()
	refusing := s.refusingGate()
	first, firstURL := s.httpGate()
	last, lastURL := s.httpGate()
	old := s.rivalHolds(holdfast.Arm(first, last))
	old.release()

	g := a.hold(command{Arm: []string{firstURL, lastURL}})
	for _, d := range []*door.Door{first, last} {
		if err := d.Arm(s.ctx, old.grant.Token()); fence.KindOf(err) != fence.KindStale {
			s.Errorf("the previous holder's token got %v, want a refusal", err)
		}
	}
	g.release()

	if e := a.begin(command{Arm: []string{firstURL, refusing, lastURL}}).fails("Refused"); e.Detail != "stale" {
		s.Errorf("got %+v, want kind stale", e)
	}
	if err := first.Arm(s.ctx, g.token()); fence.KindOf(err) != fence.KindStale {
		s.Errorf("the gate before the refusing one was not armed: %v", err)
	}
	if err := last.Arm(s.ctx, g.token()); err != nil {
		s.Errorf("the gate after the refusing one was armed: %v", err)
	}
	s.awaitFree()
	anchor.release()
}

// failedArmRefundsPeriod: work that never started does not use up a once-per period.
func failedArmRefundsPeriod(s *stage) {
	a := s.start(longTTL)
	a.anchor().release() // opens the session
	a.begin(command{OncePerMs: hourMs, Arm: []string{s.refusingGate()}}).fails("Refused")
	a.hold(command{OncePerMs: hourMs}).release()
}

// pausedHolder: a holder is paused until its successor has armed the gate. Its first
// check fails, and PostgreSQL refuses its write even without that check.
func pausedHolder(s *stage) {
	row := newCounter(s.T, s.lock)
	a := s.start(shortTTL)
	g := a.hold(command{Arm: []string{row.url}})
	s.wantError(g.write(command{SQL: "UPDATE counter SET n = 1"}), "")
	a.pause()
	next := s.rivalHolds(holdfast.Arm(row.gate))
	g.send(command{Op: "check", ID: g.id}) // the first thing that the adapter sees
	a.resume()
	s.wantError(g.receive(g.replies, "checked"), "LockLost")
	s.wantError(g.write(command{SQL: "UPDATE counter SET n = 2"}), "LockLost", "Refused")
	if e := g.write(command{SQL: "UPDATE counter SET n = 3", Unchecked: true}); e.Error != "Refused" || e.Detail != "stale" {
		s.Errorf("the stale write got %+v, want Refused with kind stale", e)
	}
	if n := row.read(s.T); n != 1 {
		s.Errorf("the row is %d, want 1", n)
	}
	g.releaseLost()
	next.release()
}
