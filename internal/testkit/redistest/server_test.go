//go:build integration

package redistest_test

import (
	"strings"
	"testing"
	"time"

	"holdfast/internal/testkit/redistest"
)

func want(t *testing.T, s *redistest.Server, answer string, command ...string) {
	t.Helper()
	if got, err := s.Do(command...); err != nil || got != answer {
		t.Errorf("%s got %q, %v; want %q", strings.Join(command, " "), got, err, answer)
	}
}

// Five servers run beside each other. A replica has what its primary had and
// takes no writes; once the primary has died and it is promoted, it does. The one that
// died is empty when it comes back.
func TestServers(t *testing.T) {
	primary, replica := redistest.Start(t), redistest.Start(t)
	for range 3 {
		want(t, redistest.Start(t), "", "GET", "k")
	}
	want(t, primary, "+OK", "SET", "k", "kept\r\n")
	replica.Follow(primary)
	want(t, replica, "kept\r\n", "GET", "k")
	if _, err := replica.Do("SET", "k", "by replica"); err == nil || !strings.Contains(err.Error(), "READONLY") {
		t.Errorf("a write to a replica got %v; want READONLY", err)
	}
	primary.Stop()
	replica.Promote()
	want(t, replica, ":8", "APPEND", "k", "on")
	if _, err := primary.Do("PING"); err == nil {
		t.Error("a server that was stopped answers")
	}
	primary.Restart()
	want(t, primary, "", "GET", "k")
}

// A key ends when the server's clock says so, and not when its life is over.
func TestClock(t *testing.T) {
	s := redistest.StartWithClock(t)
	want(t, s, "+OK", "SET", "k", "v", "EX", "3600")
	s.SetAhead(30 * time.Minute)
	want(t, s, "v", "GET", "k")
	s.SetAhead(2 * time.Hour)
	want(t, s, ":0", "EXISTS", "k")
}
