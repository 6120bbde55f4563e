package main

import (
	"path/filepath"
	"strings"
	"testing"

	"holdfast/cmd/internal/cli/exit"
)

// A job that could not start left no trace, so the service called it healthy.
func TestJobCommands(t *testing.T) {
	t.Parallel()
	on, missing := dev(t).on(), filepath.Join(t.TempDir(), "no", "such")
	shows := func(command string, texts ...string) {
		t.Helper()
		out := run(t, 0, on, strings.Fields(command)...).stdout.String()
		for _, text := range texts {
			if !strings.Contains(out, text) {
				t.Errorf("%s lacks %q:\n%s", command, text, out)
			}
		}
	}
	run(t, exit.Usage, on, "job", "set", "billing", "--schedule", "0 0 31 4 *").says("never occurs")
	run(t, exit.Missing, on, "job", "retire", "billing")
	shows("job set billing --schedule @monthly --time-zone Asia/Tokyo", "grace 1h", "-01 00:00:00 +09:00")
	run(t, 0, on, "job", "set", "billing", "--schedule", "@monthly").says("keeps its time zone Asia/Tokyo")
	run(t, 127, on, "run", "billing", "--once-for", "mon", "--", missing)
	run(t, exit.Failure, on, "run", "billing", "--once-for", "tue", "--arm", "sqlite="+missing, "--", "true")
	run(t, exit.Failure, on, "run", "billing", "--once-for", "wed", "--output", missing, "--", "true")
	shows("lock get billing", `"mon" could not start`, "--arm", "--output")
	shows("run billing --once-for mon -- echo ran", "ran")
	shows("lock list", "(job: failed)")
	shows("job dismiss billing tue", "dismissed: 1")
	shows("job list --unhealthy -o json", `"failed_key_count":1`, `"key":"wed"`, `"next_due"`)
	shows("job retire billing")
	shows("job list", "retired")
	run(t, exit.Conflict, on, "run", "billing", "--once-for", "mon", "--", "true")
	run(t, exit.Usage, on, "job", "clear", "--prefix", "bill")
	shows("job clear --prefix bill --older-than 0", "cleared: 1")
}

// run advised a longer wait.
func TestRunNamesAFullQuota(t *testing.T) {
	t.Parallel()
	s := dev(t, "--max-state-bytes", "100")
	run(t, exit.Conflict, s.on(), "run", "job", "--once-for", "mon", "--wait", "5s", "--conflict-exit-code", "0", "--", "true").says("--max-state-bytes")
}
