package main

import (
	"encoding/json"
	"path/filepath"
	"strings"
	"testing"

	"holdfast/cmd/internal/cli/exit"
	"holdfast/cmd/internal/cli/remote"
)

func TestLockGetShowsThePast(t *testing.T) {
	t.Parallel()
	s := dev(t)
	end := filepath.Join(t.TempDir(), "end")
	run(t, exit.Missing, s.on(), "lock", "get", "past").says("no lock", "no loss, failed run or long hold is recorded", "reaches back to 2")

	run(t, exit.Usage, s.on(), "run", "past", "--label", "first\n\x1b[2J", "--", "true").says("control characters")
	first := start(t, s.on(), "run", "past", "--label", "first\u200b", "--ttl", "20s", "--max-hold", "1s", "--grace", "200ms", "--", "sleep", "600")
	first.expect(exit.Lost)
	s.free(t, "past")
	const record = `"first\u200b" on `
	for _, format := range []string{"text", "json"} {
		p := run(t, exit.Missing, s.on(), "lock", "get", "past", "-o", format)
		p.says(record+remote.HostName()+": it reached its maximum hold", "held:        from 2", "token:       1@", "reaches back to 2")
		if p.stdout.String() != "" || !strings.HasPrefix(p.stderr.String(), `holdfast: no lock "past"`) {
			t.Errorf("in the format %s, stdout is %q and stderr is %q", format, p.stdout.String(), p.stderr.String())
		}
	}

	second := start(t, s.on(), "run", "past", "--label", "second", "--ttl", "5m", "--", "bash", "-c", untilFile, "x", end)
	s.holds(t, "past")
	if p := run(t, 0, s.on(), "lock", "get", "past").says(record); strings.Contains(p.stdout.String(), "first") {
		t.Errorf("stdout names a past holder: %s", p.stdout.String())
	}
	p := run(t, 0, s.on(), "lock", "get", "past", "-o", "json")
	if both := p.stdout.String() + p.stderr.String(); !json.Valid([]byte(both)) || strings.Contains(both, "first") {
		t.Errorf("the JSON format prints %s", both)
	}
	create(t, end)
	second.expect(0)
}

// The state keeps a failure to start only until the job succeeds.
func TestLockGetKeepsAFailureToStart(t *testing.T) {
	t.Parallel()
	s := dev(t)
	run(t, 127, s.on(), "run", "job", "--once-for", "mon", "--", "/no/such/command")
	run(t, 3, s.on(), "run", "job", "--once-for", "mon", "--", "sh", "-c", "exit 3")
	run(t, 0, s.on(), "run", "job", "--once-for", "mon", "--retry-failed", "--", "true")
	run(t, 0, s.on(), "lock", "get", "job").says("its run did not start: the command is missing or not executable", "its run failed, exit code 3", "key:         mon")
}
