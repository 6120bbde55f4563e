//go:build integration

package commandtest

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"holdfast/internal/testkit/testutil"
)

// newShopWithStandby has a gate, and a failover that loses all later commits. Servers keep its lock.
func newShopWithStandby(t *testing.T) (_ *shop, failOver func()) {
	s, primary := newPrivateShop(t)
	s.setenv("HOLDFAST_ENGINE=", "HOLDFAST_SERVER="+servers)
	s.fenced(query + "-c ''").expect(0)
	standby := primary.Standby(t) // it receives no later commit
	s.setenv(fmt.Sprintf("DATABASE_URL=postgres://app@127.0.0.1:%d,127.0.0.1:%d/postgres", primary.Port(), standby.Port()))
	return s, func() {
		check(t, primary.End())
		check(t, standby.Promote())
		s.db = testutil.OpenDB(t, "pgx", standby.DSN("postgres"))
	}
}

// The standby's gate lacked the token, and run blamed the command for removing the gate.
func TestFailoverThatLosesTheArming(t *testing.T) {
	t.Parallel()
	s, failOver := newShopWithStandby(t)
	job := s.fenced("echo started;" + awaitFile("promoted") + query + `-c "INSERT INTO item VALUES ('after')" ` + joined)
	job.awaitText("started")

	failOver()
	s.signal("promoted")
	if output := job.expect(0, "the gate has lost this run's token", "joined\n"); strings.Contains(output, replaced) {
		t.Errorf("the command is blamed:\n%s", output)
	}
}

// The standby's gate would accept a stale token, so only the lease can refuse it.
func TestLostHolderDoesNotArmAfterAFailover(t *testing.T) {
	t.Parallel()
	s, failOver := newShopWithStandby(t)
	job := s.fenced(`trap 'touch "$SCRATCH/lost"' TERM; set +e;`+printToken+awaitFile("lost")+query+joined, "--ttl", "30s", "--grace", "15s")
	printed, err := job.AwaitOutput(regexp.MustCompile(`token \d+\n`))
	check(t, err)
	number := strings.Fields(printed)[1]

	failOver()
	s.start(binary, "lock", "revoke", s.name, "--now", "--token", number).expect(0)
	job.expect(79, "refused a connection")
	s.want("SELECT max(number) < "+number+" FROM holdfast.holdfast_gate_mark", "true")
}
