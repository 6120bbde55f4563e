//go:build integration

package commandtest

import (
	"fmt"
	"strings"
	"testing"

	"holdfast/internal/testkit/testwait"
)

// awaitOneConnectionEach waits until n requests are queued, and only they and the holder's are connected.
func (s *shop) awaitOneConnectionEach(n, ofHolder int) {
	s.t.Helper()
	testwait.Until(s.t, fmt.Sprint(n, " waiters with one connection each"), func() bool {
		return s.query(`SELECT (SELECT count(*) FROM holdfast.holdfast_lock_request WHERE state = 'waiting') || ' ' || count(*)
FROM pg_stat_activity WHERE datname = current_database() AND pid <> pg_backend_pid() AND backend_type = 'client backend'`) == fmt.Sprint(n, n+ofHolder)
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
		return s.query("SELECT to_regclass('holdfast.holdfast_lock_request') IS NOT NULL") == "true"
	})
	s.awaitOneConnectionEach(replicas-1, 2) // the holder's session and claim
	s.signal("end")
	for _, c := range commands {
		c.expect(0)
	}
	s.want("SELECT count(*) FROM item", fmt.Sprint(replicas))
	if log := server.Log(); strings.Contains(log, "too many clients") || strings.Contains(log, "connection slots") {
		t.Errorf("a login was refused:\n%s", log)
	}
}

// With a TTL of a day, a waiter polls only every two hours. So each hand-off here needs a notification.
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
			s.awaitOneConnectionEach(len(waiters), 1)
			s.exec(disturb)
			s.signal("end")
			for _, c := range append(waiters, holder) {
				c.expect(0)
			}
		})
	}
}
