//go:build integration

package commandtest

import (
	"regexp"
	"strings"
	"testing"
)

// heldNumber returns the token number that a command has printed after "holding".
func heldNumber(t *testing.T, c command) string {
	t.Helper()
	line, err := c.AwaitOutput(regexp.MustCompile(`holding \d+[@.]`))
	check(t, err)
	return strings.Trim(line, "holding @.")
}

func TestPermitsOnTheEngine(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	s.withoutServer()
	s.sh(`holdfast gate sql install --dsn "$DATABASE_URL" --lock "$NAME" --slots 3`).expect(0)
	write := `echo "holding $HOLDFAST_TOKEN";` + awaitFile("end") + psql + `-c "INSERT INTO item VALUES (1)"`
	var holders []command
	for _, slot := range []string{".x0.", ".x1.", ".x2."} {
		holder := s.fenced(write, "--limit", "3", "--ttl", "30s")
		holder.awaitText(slot)
		holders = append(holders, holder)
	}
	s.run("true", "--limit", "3", "--no-wait").expect(75)
	s.run("true", "--limit", "2").expect(75, "in use with limit 3")
	s.run("true").expect(75, "in use with limit 3")
	s.run("true", "--limit", "1001").expect(64, "at most 1000 permits")
	s.start(binary, "lock", "list").expect(0, "and 2 more")
	if shown := s.start(binary, "lock", "get", s.name).expect(0, "3 of 3 in use"); strings.Count(shown, "held by") != 3 {
		t.Errorf("want three holders:\n%s", shown)
	}

	s.start(binary, "lock", "revoke", s.name, "--token", heldNumber(t, holders[1])).expect(0, ".r1.")
	holders[1].expect(79, "revoked")
	s.run(`echo "$HOLDFAST_TOKEN"; sleep 600`, "--limit", "3", "--max-hold", "1s", "--ttl", "20s").expect(79, ".x1.", "maximum hold")
	s.signal("end")
	holders[0].expect(0)
	holders[2].expect(0)
	s.want("SELECT count(*) FROM item", "2")
}

func TestSharedLocksOnTheEngine(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	s.withoutServer()
	var readers []command
	for range 2 {
		reader := s.run(`echo "holding $HOLDFAST_TOKEN_NUMBER.";`+awaitFile("end"), "--shared")
		reader.awaitText("holding ")
		readers = append(readers, reader)
	}
	if first, second := heldNumber(t, readers[0]), heldNumber(t, readers[1]); first != second {
		t.Errorf("the readers have the numbers %s and %s", first, second)
	}
	s.start(binary, "lock", "list").expect(0, "shared")
	s.start(binary, "lock", "get", s.name).expect(0, ", shared", ".s0.")
	s.run("true", "--no-wait").expect(75)
	writer := s.run("true")
	s.signal("end")
	for _, c := range append(readers, writer) {
		c.expect(0)
	}
}

// The command learned from a read that the key was used, and so never renewed it.
func TestRunRenewsAKeyOnTheEngine(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	s.withoutServer()
	s.run("true", "--once-for", "2027").expect(0)
	s.exec(`UPDATE holdfast.holdfast_outcome SET forget = now() + interval '1 day'`)
	s.run("true", "--once-for", "2027").expect(75, "succeeded")
	s.want(`SELECT forget > now() + interval '44 days' FROM holdfast.holdfast_outcome`, "true")
}
