//go:build integration && linux

package conformance

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"time"

	"holdfast/internal/testkit/faultproxy"
	"holdfast/internal/testkit/pgtest"
)

// outageTTL outlasts a restart or a promotion on a busy machine, and its keepalives still come within patience.
const outageTTL = 2 * time.Minute

// missingStandby: a commit that no synchronous standby has confirmed grants nothing, even if the
// database's defaults would hide that. The connections that wait for the standby do not pile up.
func missingStandby(s *faultStage) {
	s.setDefault("client_min_messages", "error")
	s.setDefault("synchronous_commit", "off")
	a := s.start(outageTTL)
	anchor := a.anchor()
	s.together(func() error { return s.requireStandbys("missing") })
	waiter := a.begin(command{})

	// A commit whose wait is cancelled succeeds, with only a warning.
	const awaitsStandby = "wait_event = 'SyncRep'"
	cancelled := map[string]bool{}
	s.until("three attempts", func() bool {
		waiter.pending()
		for _, attempt := range s.backends("query_start, pg_cancel_backend(pid)", awaitsStandby) {
			cancelled[attempt] = true
		}
		return len(cancelled) >= 3
	})
	if s.pooler == nil { // a pooler limits the connections itself
		var waiting []string
		s.until("another attempt", func() bool {
			waiting = s.backends("pid", awaitsStandby)
			return len(waiting) > 0
		})
		s.until("the end of its connection", func() bool {
			return !slices.Contains(s.backends("pid", "true"), waiting[0])
		})
	}
	waiter.pending()

	s.together(func() error { return s.requireStandbys("") })
	waiter.granted().release()
	anchor.release()
}

// requireStandbys sets the server's synchronous standbys. It may run on the goroutine of another stage.
func (s *faultStage) requireStandbys(names string) error {
	ctx, cancel := context.WithTimeout(s.ctx, patience)
	defer cancel()
	_, err := s.engine.db.ExecContext(ctx, fmt.Sprintf("ALTER SYSTEM SET synchronous_standby_names = '%s'", names))
	if err != nil {
		return err
	}
	if _, err := s.engine.db.ExecContext(ctx, "SELECT pg_reload_conf()"); err != nil {
		return err
	}
	if err := awaitSetting(ctx, s.engine.db, "synchronous_standby_names", names); err != nil {
		return err
	}
	_, err = s.engine.db.ExecContext(ctx, "CHECKPOINT") // the checkpointer applies the setting
	return err
}

func awaitSetting(ctx context.Context, db *sql.DB, name, want string) error {
	for {
		var got string
		if err := db.QueryRowContext(ctx, "SHOW "+name).Scan(&got); err != nil || got == want {
			return err
		}
		<-time.After(10 * time.Millisecond)
	}
}

// crash: holders and waiters outlast a crash of the database, and a job's key stays used.
func crash(s *faultStage) {
	a := s.start(quietTTL)
	job := a.hold(jobFor("monday"))
	successor := s.rivalQueues()
	other := s.lock + "/other"
	holder := s.rivalBegins(other).granted()
	waiter := a.queue(command{Lock: other})

	server := s.company.server
	s.together(func() error { return errors.Join(server.End(), server.Run()) })
	s.engine.observeAt(server)
	if s.client() != "go" { // whose locker cannot inspect
		var e event
		s.until("an answer", func() bool {
			e = a.receive(a.begin(command{Op: "inspect"}).replies, "inspected")
			return e.Error == ""
		})
		if !slices.Equal(e.Tokens, []string{job.token().String()}) {
			s.Errorf("got %+v, want the holder %v", e, job.token())
		}
	}
	job.valid()
	waiter.pending()

	holder.release()
	if before := holder.grant.Token(); waiter.granted().token().Number <= before.Number {
		s.Errorf("token %v follows %v", waiter.token(), before)
	}
	waiter.release()
	job.release()
	successor.granted().release()
	a.begin(jobFor("monday")).skipped()
}

// lossyFailover: the client follows a promotion. It keeps the grant that the standby has, and loses the other.
func lossyFailover(s *faultStage) {
	c := s.company
	// The standby can be made only after the first grant, so a proxy lends it an address.
	second := faultproxy.For(s, faultproxy.Config{Target: s.host()})
	s.engine.address = s.engine.at(s.host() + "," + second.Addr())
	a := s.start(outageTTL)
	kept := a.anchor()
	s.together(func() (err error) {
		c.standby, err = c.startDetachedStandby()
		return err
	})
	second.Retarget(fmt.Sprint("127.0.0.1:", c.standby.Port()))
	forgotten := a.hold(command{})

	s.together(func() error { return errors.Join(c.server.End(), c.standby.Promote()) })
	s.engine.observeAt(c.standby)
	forgotten.receive(forgotten.losses, "lost")
	forgotten.releaseLost()
	successor := a.hold(command{})
	s.wantLater(forgotten, successor)
	successor.release()
	kept.valid()
	kept.release()
}

// startDetachedStandby starts a standby that gets none of the server's later commits.
func (c *company) startDetachedStandby() (*pgtest.Cluster, error) {
	standby, err := c.server.StartReplica()
	if err != nil {
		return nil, err
	}
	c.t.Cleanup(func() { check(c.t, standby.Stop()) })
	db, err := sql.Open("pgx", standby.DSN("postgres"))
	if err != nil {
		return nil, err
	}
	defer db.Close()
	if _, err := db.Exec("ALTER SYSTEM SET primary_conninfo = ''"); err != nil {
		return nil, err
	}
	return standby, errors.Join(standby.End(), standby.Run())
}

func startWhileStopped(s *faultStage) {
	server := s.company.server
	s.startInOutage("(?i)refused", server.End, server.Run)
}

func startDuringRecovery(s *faultStage) {
	server := s.company.server
	begin := func() error { return errors.Join(server.End(), server.RunWithoutLogins()) }
	s.startInOutage("the database system is", begin, server.Promote)
}

const namesStandby = "is a standby.*name the primary"

func (c *company) demote() error { return errors.Join(c.server.End(), c.server.RunAsStandby()) }

func startOnAStandby(s *faultStage) {
	s.startInOutage(namesStandby, s.company.demote, s.company.server.Promote)
}

func startWithoutConnections(s *faultStage) {
	role := s.engine.database
	s.exec("CREATE ROLE " + role + " LOGIN IN ROLE pg_read_all_data, pg_write_all_data")
	s.engine.address = fmt.Sprintf("postgres://%s@%s/%s", role, s.host(), s.engine.database)
	setLimit := func(connections int) {
		s.exec(fmt.Sprintf("ALTER ROLE %s CONNECTION LIMIT %d", role, connections))
	}
	// No other stage is in this company, so the steps may fail the test themselves.
	begin := func() error {
		setLimit(0)
		s.until("the role's connections to end", func() bool {
			return len(s.backends("pg_terminate_backend(pid)", "true")) == 0
		})
		return nil
	}
	end := func() error {
		setLimit(-1)
		return nil
	}
	s.startInOutage("too many connections", begin, end)
}

// startInOutage makes clients' first calls while the database cannot serve them. Two clients with one job
// and a candidate wait, and the job runs once. A call with a short wait, or without any, names the cause.
func (s *faultStage) startInOutage(cause string, begin, end func() error) {
	// A pooler that cannot log in stays silent, so its clients learn no cause and take it for slow.
	isHidden := s.pooler != nil && cause != namesStandby
	if isHidden {
		cause = ""
	}
	a, other := s.start(quietTTL), s.start(quietTTL)
	// An attempt to open a session can time out just as the outage ends, and still open an empty one.
	a.leavesSession = true
	other.leavesSession = true
	s.together(begin)
	job := jobFor("monday")
	job.WaitMs = endlessWait
	one, two := a.begin(job), other.begin(job)
	candidate := a.begin(command{Op: "campaign", Lock: s.lock + "/election"})
	if !isHidden {
		s.until("a call without a wait to name the cause", func() bool { // a busy machine can delay the first refusal
			e := a.begin(command{Lock: s.lock + "/unlimited"}).fails("Unavailable")
			return regexp.MustCompile(cause).MatchString(e.Message)
		})
	}
	// This wait outlasts one attempt to open a session. Java forgot the cause when it began the next.
	short := a.begin(command{Op: "job", Lock: s.lock + "/short", OnceFor: "monday", WaitMs: new(6000)})
	s.wantMessage(short.fails("Unavailable"), cause)
	if s.client() == "python" || s.client() == "node" && !isHidden { // the others log nothing for a job
		warning := regexp.MustCompile(regexp.QuoteMeta(s.host()) + ".*(" + cause + ").*(trying again|waiting)")
		s.until("a warning", func() bool { return warning.MatchString(a.stderr.String()) })
	}
	for _, r := range []*request{one, two, candidate} {
		r.pending()
	}

	s.together(end)
	s.engine.observeAt(s.company.server)
	runner, duplicate := firstToReply(one, two)
	runner.granted().release()
	duplicate.skipped()
	candidate.granted().release()
}

// standbyForAMinute: a standby may be about to be promoted, but after a minute the address counts as wrong.
func standbyForAMinute(s *faultStage) {
	a := s.start(quietTTL)
	s.together(s.company.demote)
	began := time.Now()
	r := a.begin(command{WaitMs: endlessWait})
	s.within(time.Minute+patience, "the call to give up", func() bool { return len(r.replies) > 0 })
	if waited := time.Since(began); waited < 59*time.Second {
		s.Errorf("the call gave up after %v", waited)
	}
	s.wantMessage(r.fails("Unavailable"), namesStandby)
	s.together(s.company.server.Promote)
	s.engine.observeAt(s.company.server)
}
