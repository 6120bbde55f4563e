//go:build integration

package compat

import (
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"holdfast/internal/harness/proc"
	"holdfast/internal/testkit/testbin"
	"holdfast/internal/testkit/testwait"
)

// expectOnEngine runs a command on the engine at dsn, and checks its exit code and output.
func expectOnEngine(t *testing.T, binary, dsn, args string, code int, pattern string) (output string) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), binary, strings.Fields(args)...)
	cmd.Env = append(proc.Environ(), "HOLDFAST_ENGINE="+dsn)
	out, err := cmd.CombinedOutput()
	if cmd.ProcessState.ExitCode() != code || !regexp.MustCompile(pattern).Match(out) {
		t.Errorf("%s %s: %v, want code %d and %q:\n%s", binary, args, err, code, pattern, out)
	}
	return string(out)
}

func TestFixturePglockJobs(t *testing.T) { withEngineJobs.andLater(t, testFixturePglockJobs) }

func testFixturePglockJobs(t *testing.T, r release) {
	binary := testbin.Holdfast(t)
	dsn := r.fixturePostgres(t, "pglock-jobs", func(t *testing.T, dsn string) { writeJobTables(t, binary, dsn) })
	if !lastOldEngine.has(r) {
		expectOnEngine(t, binary, dsn, "run limited --no-wait -- true", 75, "")
		var isPending bool
		const pending = `SELECT revoke_at > now() FROM holdfast.holdfast_request WHERE lock = 'limited'`
		check(t, openDB(t, "pgx", dsn).QueryRow(pending).Scan(&isPending))
		if !isPending {
			t.Error("the maximum hold is not pending")
		}
	}
	migrate(t, dsn)
	for _, step := range []struct {
		args    string
		code    int
		pattern string
	}{
		{"job list -o json", 0, `"schedule":"0 2 \* \* \*","time_zone":"Europe/Berlin","grace_ms":3600000`},
		{"job list -o json", 0, `"name":"old","declared":false,"retired":true`},
		{"job check", 1, `failing`},
		{"job check", 1, `unstarted`},
		{"lock get revoked", 0, `lost.*operator`},
		{"run limited --once-for k --no-wait -- true", 75, ``},
		{"run nightly --once-for done -- echo again", 75, `"done" succeeded`},
		{"run unstarted --once-for k -- echo first start", 0, `first start`},
		{"run failing --once-for k --retry-failed -- echo second attempt", 0, `second attempt`},
		{"job dismiss revoked --all", 0, ``},
		{"job check failing", 0, ``},
		{"job check dismissed", 0, ``},
		{"job check unstarted", 0, ``},
		{"job check revoked", 0, ``},
	} {
		expectOnEngine(t, binary, dsn, step.args, step.code, step.pattern)
	}
}

// writeJobTables leaves rows in each of the engine's tables for jobs.
func writeJobTables(t *testing.T, binary, dsn string) {
	expect := func(args string, code int) { expectOnEngine(t, binary, dsn, args, code, "") }
	db := openDB(t, "pgx", dsn)
	expect("run nightly --once-for done -- true", 0)
	run(t, nil, binary, "job", "set", "nightly", "--schedule", "0 2 * * *", "--time-zone", "Europe/Berlin", "--grace", "1h", "--engine", dsn)
	expect("run failing --once-for k -- false", 1)
	expect("run dismissed --once-for k -- false", 1)
	expect("job dismiss dismissed --all", 0)
	expect("run unstarted --once-for k -- /no/such/command", 127)
	expect("run old --once-for k -- true", 0)
	expect("job retire old", 0)

	hold := func(lock string, flags ...string) (holder *exec.Cmd, grant string) {
		args := append([]string{"run", lock, "--engine", dsn, "--once-for", "k"}, flags...)
		holder = exec.CommandContext(t.Context(), binary, append(args, "--", "sleep", "100")...)
		check(t, holder.Start())
		testwait.Until(t, "the run of "+lock, func() bool {
			return db.QueryRow(`SELECT number FROM holdfast.holdfast_runs WHERE lock = $1 AND outcome = 'running'`, lock).Scan(&grant) == nil
		})
		return holder, grant
	}
	revoked, grant := hold("revoked", "--ttl", "10s")
	expect("lock revoke revoked --token "+grant, 0)
	_ = revoked.Wait() // it exits with 79
	limited, _ := hold("limited", "--ttl", "1h", "--max-hold", "1h")
	check(t, limited.Process.Kill())
	_ = limited.Wait() // it was killed

	// The fixture must outlast every lease, and the longest time for which a run can be remembered.
	must(db.Exec(`UPDATE holdfast.holdfast_outcome SET forget = forget + interval '100 years';
UPDATE holdfast.holdfast_request SET revoke_at = revoke_at + interval '100 years';
UPDATE holdfast.holdfast_session SET ttl = interval '100 years'`))(t)
}
