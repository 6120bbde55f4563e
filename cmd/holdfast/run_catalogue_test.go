//go:build integration

package main

import (
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"holdfast/cmd/internal/cli/flags"
	"holdfast/internal/testkit/pgtest"
	"holdfast/internal/testkit/testutil"
)

// Checking the engine's objects up to six times made a short run a tenth slower.
func TestRunChecksTheEnginesObjectsRarely(t *testing.T) {
	t.Parallel()
	server := testutil.Must(pgtest.Start())(t)
	t.Cleanup(func() { testutil.Check(t, server.Stop()) })
	on := []string{flags.EnvEngine + "=" + server.TCP("postgres")}
	run(t, 0, on, "engine", "install")
	admin := testutil.Must(pgx.Connect(t.Context(), server.TCP("postgres")))(t)
	defer admin.Close(t.Context())
	testutil.Must(admin.Exec(t.Context(), `ALTER DATABASE postgres SET log_statement = 'all'`))(t)

	checks := func(args ...string) int {
		t.Helper()
		before := len(server.Log())
		run(t, 0, on, append(args, "--", "true")...)
		eventually(t, "the session's end in the log", func() bool { return strings.Contains(server.Log()[before:], "holdfast_end(") })
		return strings.Count(server.Log()[before:], "holdfast_is_usable(")
	}
	if n := checks("run", "plain"); n != 1 {
		t.Errorf("a plain run checked the objects %d times", n)
	}
	if n := checks("run", "scheduled", "--schedule", time.Now().Format("4 15 * * *")); n > 3 {
		t.Errorf("a scheduled run checked the objects %d times", n)
	}

	// The check finds an engine that is not whole, and the run repairs it.
	for drop, find := range map[string]string{
		`DROP VIEW holdfast.holdfast_locks`:            `SELECT 'holdfast.holdfast_locks'::regclass`,
		`DROP INDEX holdfast.holdfast_request_queue`:   `SELECT 'holdfast.holdfast_request_queue'::regclass`,
		`DROP TABLE holdfast.holdfast_request CASCADE`: `SELECT 'holdfast.holdfast_admit'::regproc`,
	} {
		testutil.Must(admin.Exec(t.Context(), drop))(t)
		run(t, 0, on, "run", "plain", "--", "true")
		testutil.Must(admin.Exec(t.Context(), find))(t)
	}
}
