//go:build integration

package commandtest

import (
	"fmt"
	"strings"
	"testing"
)

// The standby's gate lacked the token, and run blamed the command for removing the gate.
func TestFailoverThatLosesTheArming(t *testing.T) {
	t.Parallel()
	s, primary := newPrivateShop(t)
	s.setenv("HOLDFAST_ENGINE=", "HOLDFAST_SERVER="+servers)
	s.fenced(query + "-c ''").expect(0)
	standby := primary.Standby(t) // it receives no later commit
	s.setenv(fmt.Sprintf("DATABASE_URL=postgres://app@127.0.0.1:%d,127.0.0.1:%d/postgres", primary.Port(), standby.Port()))
	job := s.fenced("echo started;" + awaitFile("promoted") + query + `-c "INSERT INTO item VALUES ('after')"`)
	job.awaitText("started")

	check(t, primary.End())
	check(t, standby.Promote())
	s.signal("promoted")
	if output := job.expect(0, "the gate has lost this run's token"); strings.Contains(output, replaced) {
		t.Errorf("the command is blamed:\n%s", output)
	}
}
