//go:build integration && unix

package pgruns_test

import (
	"strconv"
	"strings"
	"syscall"
	"testing"

	"holdfast/internal/testkit/pgtest"
	"holdfast/internal/testkit/testutil"
	"holdfast/internal/testkit/testwait"
)

// failOver ends the primary, and promotes a standby.
func (s *site) failOver(standby *pgtest.Cluster) {
	testutil.Check(s.t, s.DB.Close())
	testutil.Check(s.t, s.server.End())
	testutil.Check(s.t, standby.Promote())
	s.dsn = standby.DSN("shop")
	s.DB = testutil.OpenDB(s.t, "pgx", s.dsn)
}

// wantRise checks that a lock's next token is above an earlier one.
func (s *site) wantRise(lock string, earlier int64) {
	s.t.Helper()
	if next := s.token(lock); next <= earlier {
		s.t.Errorf("token %d follows %d", next, earlier)
	}
}

// The server recovers from the crash of a backend without a new start time.
func TestTokensRiseThroughACrash(t *testing.T) {
	s := newSite(t)
	kept := s.number("acquire('own', 1, 1, 'kept', false)")
	var last int64
	for range 40 { // the sequence logs 32 numbers at a time
		request, _ := s.next()
		last = s.number("acquire(%s, 'billing', false)", request)
		s.call("over", "release(%s, 'billing', %d)", request, last)
	}
	backend := testutil.Must(strconv.Atoi(s.value(`SELECT pg_backend_pid()`)))(t)
	testutil.Check(t, syscall.Kill(backend, syscall.SIGKILL))
	testwait.Until(t, "the recovery", func() bool {
		return strings.Count(s.server.Log(), "ready to accept connections") == 2
	})
	s.connect("shop")

	// The last release may have been lost, as a keepalive would tell its client.
	s.call("over", "release('own', 0, %d, 'billing')", s.n)
	s.wantRise("billing", last)
	s.want(strconv.FormatInt(kept, 10), `SELECT string_agg(number::text, ' ') FROM holdfast.holdfast_holders`)
}

func TestTokensRiseThroughAFailoverThatLosesGrants(t *testing.T) {
	s := newSite(t)
	s.token("billing")
	standby := s.server.Standby(t) // it follows no server
	var lost int64
	for range 100 {
		lost = s.token("billing")
	}
	s.failOver(standby)
	s.token("report") // only this grant raises the base
	s.wantRise("billing", lost)
	s.wantBaseAbove(lost)
}

func TestASynchronousFailoverLosesNoGrant(t *testing.T) {
	s := newSite(t)
	standby := testutil.Must(s.server.StartReplica())(t)
	t.Cleanup(func() { testutil.Check(t, standby.Stop()) })
	s.exec(`ALTER SYSTEM SET synchronous_standby_names = '*'`)
	s.exec(`SELECT pg_reload_conf()`)
	s.exec(`CHECKPOINT`) // the checkpointer publishes the setting
	testwait.Until(t, "a synchronous standby", func() bool {
		return s.value(`SELECT count(*) FROM pg_stat_replication WHERE sync_state = 'sync'`) == "1"
	})
	s.open("rival")

	// The grant comes from a release that waits for no standby.
	first := s.number("acquire('own', 0, 1, 'billing', false)")
	s.call("waiting", "acquire('rival', 0, 1, 'billing', false)")
	s.call("over", "release('own', 0, 1, 'billing', %d)", first)
	granted := s.number("acquire('rival', 0, 1, 'billing', false)")
	s.failOver(standby)

	s.n = 2
	s.call("refused", "acquire('own', 0, 2, 'billing', true)")
	s.want(strconv.FormatInt(granted, 10), `SELECT number FROM holdfast.holdfast_holders WHERE label = 'rival'`)
	s.call("over", "release('rival', 0, 1, 'billing')")
	s.wantRise("billing", granted)
}
