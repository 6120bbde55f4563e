//go:build integration

package commandtest

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"holdfast/internal/testkit/testutil"
	"holdfast/internal/testkit/testwait"
)

// awaitOneConnectionEach waits until n requests are queued, and only they and the holder's are connected.
// None of the commands may end meanwhile.
func (s *shop) awaitOneConnectionEach(n, ofHolder int, commands ...command) {
	s.t.Helper()
	const others = `FROM pg_stat_activity
WHERE datname = current_database() AND pid <> pg_backend_pid() AND backend_type = 'client backend'`
	const waiters = `SELECT count(*) FROM holdfast.holdfast_request WHERE state = 'waiting'`
	var counts string
	var ended command
	defer func() { // prints last, because a long log is cut to its end
		if ended.Program != nil {
			s.t.Logf("the command's exit code is %d, and its output:\n%s", ended.wait(), ended.Output())
		}
	}()
	defer func() {
		if s.t.Failed() {
			const list = `SELECT coalesce(string_agg(concat_ws(' ', state, wait_event, left(query, 80)), E'\n'), '') `
			s.t.Logf("waiters and connections: %s\n%s", counts, s.query(list+others))
		}
	}()
	testwait.Within(s.t, 5*time.Minute, fmt.Sprint(n, " waiters with one connection each"), func() bool {
		for _, c := range commands {
			if !c.Running() {
				ended = c
				s.t.Fatal("a command has ended")
			}
		}
		counts = s.query(`SELECT (` + waiters + `) || ' ' || count(*) ` + others)
		return counts == fmt.Sprint(n, n+ofHolder)
	})
}

// Each waiter kept two connections, and used more while it started.
func TestFiftyReplicasMigrate(t *testing.T) {
	const replicas = 50
	s, server := newPrivateShop(t, "max_connections=100")
	var commands []command
	for range replicas {
		script := `echo started;` + awaitFile("end") + psql + `-c "INSERT INTO item VALUES ('migrated')"`
		commands = append(commands, s.fenced(script, "--wait", "30m"))
	}
	testwait.Until(t, "the engine's tables", func() bool {
		return s.query("SELECT to_regclass('holdfast.holdfast_request') IS NOT NULL") == "true"
	})
	s.awaitOneConnectionEach(replicas-1, 2, commands...) // the holder's session and claim
	s.signal("end")
	for _, c := range commands {
		c.expect(0)
	}
	s.want("SELECT count(*) FROM item", fmt.Sprint(replicas))
	if log := server.Log(); strings.Contains(log, "too many clients") || strings.Contains(log, "connection slots") {
		t.Errorf("a login was refused:\n%s", log)
	}
}

// A waiter's polls and notifications share one connection, which it must keep or replace.
func TestWaitersListenOnTheirOnlyConnection(t *testing.T) {
	t.Parallel()
	for name, disturb := range map[string]string{
		"undisturbed":       "SELECT",
		"password expires":  "ALTER ROLE app NOLOGIN",
		"connection breaks": "SELECT pg_terminate_backend(pid, 60000) FROM pg_stat_activity WHERE usename = 'app'",
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s, _ := newPrivateShop(t)
			holder := s.run("echo holding;"+awaitFile("end"), "--ttl", "24h")
			holder.awaitText("holding")
			waiters := []command{
				s.run("true", "--ttl", "24h"),
				s.run("true", "--ttl", "24h", "--once-for", "k", "--retry-failed"),
				s.start(binary, "elect", s.name, "--ttl", "24h", "--stop-on-success", "--", "true"),
			}
			s.awaitOneConnectionEach(len(waiters), 1, waiters...)
			s.exec(disturb)
			s.signal("end")
			for _, c := range append(waiters, holder) {
				c.expect(0)
			}
		})
	}
}

// The command started although a keepalive had listed its grant as revoked, and the lock passed on meanwhile.
func TestRevokedWaiterAsksAgain(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	s.withoutServer()
	s.start(binary, "engine", "install").expect(0)
	script := testutil.Must(os.ReadFile("../../../clients/conformance/testdata/late-grant.sql"))(t)
	s.exec("SET LOCAL ROLE " + s.name + ";" + string(script) + "UPDATE late_grant SET outlasts_listing = true")
	output := s.start(binary, "run", s.name, "--ttl", "20s", "--", "sh", "-c", "echo token $HOLDFAST_TOKEN_NUMBER").expect(0, `revoked by "ann"`)
	// It has asked again.
	revoked := s.query("SELECT answer->>'number' FROM late_grant")
	if strings.Count(output, "token ") != 1 || strings.Contains(output, "token "+revoked) {
		t.Errorf("want one start, with another token than %s:\n%s", revoked, output)
	}
}

// Scheduled jobs wait on many hosts at once, so they poll on the connection that they have.
func TestScheduledWaitersKeepOneConnectionEach(t *testing.T) {
	t.Parallel()
	s, _ := newPrivateShop(t)
	holder := s.run("echo holding;" + awaitFile("end"))
	holder.awaitText("holding")
	const waiters = 3
	for range waiters {
		s.run("true", "--schedule", "@yearly", "--time-zone", "UTC")
	}
	s.awaitOneConnectionEach(waiters, 1)
	s.signal("end")
	holder.expect(0)
	testwait.Until(t, "the run", func() bool {
		return s.query("SELECT count(*) FROM holdfast.holdfast_outcome WHERE outcome = 'succeeded'") == "1"
	})
}
