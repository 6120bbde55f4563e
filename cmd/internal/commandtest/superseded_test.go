//go:build integration

package commandtest

import (
	"flag"
	"regexp"
	"strings"
	"testing"
)

var healthyRuns = flag.Int("healthy-runs", 20, "how many runs follow each other in the tests that no healthy run exits with 79")

// revokeAndArm ends a command's grant and sessions. With a TTL of a day, no renewal reports that.
func (s *shop) revokeAndArm(c command, gate string) {
	s.t.Helper()
	token, err := c.AwaitOutput(regexp.MustCompile(`token \d+\n`))
	check(s.t, err)
	s.start(binary, "lock", "revoke", s.name, "--now", "--token", token[len("token "):len(token)-1], "--arm", gate).expect(0)
}

const printToken = `echo "token $HOLDFAST_TOKEN_NUMBER";`

// run exited with the code of a script that had ignored the end of its session.
func TestEndedSessionIsALoss(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		inDatabase bool
		then       string
	}{"server": {false, "|| true"}, "engine": {true, "|| true"}, "failure": {true, ""}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newShop(t)
			if c.inDatabase {
				s.withoutServer()
			}
			holder := s.fenced(printToken+`psql "$DATABASE_URL" -c 'SELECT pg_sleep(1000)'`+c.then, "--ttl", "24h", "--once-for", "k")
			s.awaitSession("wait_event = 'PgSleep'")
			s.revokeAndArm(holder, "postgres="+s.url("postgres"))
			holder.expect(79, "a newer token has ended its database sessions")
			s.start(binary, "job", "check", s.name).expect(1, "lost")
		})
	}
}

func TestMySQLEndedSessionIsALoss(t *testing.T) {
	onBoth(t, func(s *mysqlShop) {
		holder := s.client(printToken+mysql+`--skip-reconnect -e 'SELECT SLEEP(1000)' || true`, "--ttl", "24h")
		s.awaitSession("info LIKE 'SELECT SLEEP%'")
		s.revokeAndArm(holder, "mysql="+s.url("mysql"))
		holder.expect(79, "a newer token has ended its database sessions")
	})
}

// A dump of another environment can have a higher mark of the same domain.
func TestOnlyANewerTokenInTheSameGateIsProof(t *testing.T) {
	t.Parallel()
	const raise = "UPDATE holdfast.holdfast_gate_intent SET number = number + 1000"
	for name, c := range map[string]struct {
		change string
		code   int
	}{
		"announced":      {raise, 79},
		"another domain": {"INSERT INTO holdfast.holdfast_gate_intent SELECT lock, 'other', slot, number + 1, token FROM holdfast.holdfast_gate_intent", 3},
		"another slot":   {"INSERT INTO holdfast.holdfast_gate_intent SELECT lock, domain, 1, number + 1, token FROM holdfast.holdfast_gate_intent", 3},
		"restored data":  {"UPDATE holdfast.holdfast_gate_mark SET number = number + 1000, raised_at = now() - interval '1 day'", 3},
		"replaced":       {raise + "; ALTER TABLE holdfast.holdfast_gate_intent ADD CHECK (number > 0)", 3},
		"unreadable":     {raise + "; REVOKE SELECT ON holdfast.holdfast_gate_intent FROM {role}", 3},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newShop(t)
			holder := s.fenced(`psql "$DATABASE_URL" -c 'SELECT 1'; echo holding;` + awaitFile("end") + "exit 3")
			holder.awaitText("holding")
			s.exec("SET LOCAL session_replication_role = replica;" + strings.ReplaceAll(c.change, "{role}", s.name)) // as a restore does
			s.signal("end")
			holder.expect(c.code)
		})
	}
}

func TestMySQLRestoredMarkIsNoProof(t *testing.T) {
	onBoth(t, func(s *mysqlShop) {
		s.client(mysql + `-e 'UPDATE holdfast_gate_mark SET number = number + 1000, raised_at = raised_at - INTERVAL 1 DAY'; exit 3`).expect(3)
	})
}

func TestSharedHoldersSupersedeNobody(t *testing.T) {
	t.Parallel()
	for _, flag := range []string{"--shared", "--limit=2"} {
		s := newShop(t)
		s.start(binary, "gate", "sql", "install", "--dsn", s.url("postgres"), "--lock", s.name, "--shared", "--slots", "2").expect(0)
		first := s.fenced(`psql "$DATABASE_URL" -c 'SELECT 1'; echo holding;`+awaitFile("end"), flag)
		first.awaitText("holding")
		s.fenced(psql+"-c 'SELECT 1'", flag).expect(0)
		s.signal("end")
		first.expect(0)
	}
}

// expectHealthyQueue keeps a successor waiting for each run, so that it arms as early as it can.
func expectHealthyQueue(start func() command) {
	const queued = 4
	var commands []command
	for i := range *healthyRuns + queued {
		if i < *healthyRuns {
			commands = append(commands, start())
		}
		if i >= queued {
			commands[i-queued].expect(0)
		}
	}
}

func TestHealthyRunsAreNoLoss(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	s.withoutServer()
	expectHealthyQueue(func() command { return s.fenced(psql + "-c 'INSERT INTO item VALUES (1)'") })
}

func TestMySQLHealthyRunsAreNoLoss(t *testing.T) {
	onBoth(t, func(s *mysqlShop) {
		expectHealthyQueue(func() command { return s.client(mysql + "-e 'INSERT INTO item VALUES (1)'") })
	})
}
