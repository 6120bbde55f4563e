//go:build integration

package main

import (
	"strings"
	"testing"

	"holdfast/cmd/internal/cli/exit"
	"holdfast/internal/testkit/redistest"
	"holdfast/internal/testkit/testutil"
)

// Such a server opens sessions but renews none, so --no-wait began again for ever. A wait
// ended with advice about TLS instead of the server's reply.
func TestRunEndsWhileRedisRefusesWrites(t *testing.T) {
	t.Parallel()
	a, b := redistest.StartAfterFailedSnapshot(t).Addr, redistest.StartAfterFailedSnapshot(t).Addr
	for name, options := range map[string]string{
		"try":      "--no-wait --ttl 3s --engine redis://" + a,
		"wait":     "--wait 1s --engine redis://" + a,
		"long TTL": "--no-wait --ttl 20s --engine redis://" + a,
		"Redlock":  "--no-wait --engine redlock://" + a + "," + b + "," + redistest.Start(t).Addr,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			p := run(t, exit.Unreachable, nil, strings.Fields("run a "+options+" -- true")...).says("refuses the request", "MISCONF")
			if text := p.stderr.String(); strings.Contains(text, "TLS") || strings.Count(text, "\n") != 1 {
				t.Errorf("it said %q", text)
			}
		})
	}
}

// A fixed deadline cost such a job its run.
func TestTryOutlastsAStallWithinItsTTL(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t)
	testutil.Must(server.Do("CLIENT", "PAUSE", "20000", "WRITE"))(t)
	run(t, exit.OK, nil, "run", "a", "--no-wait", "--ttl", "5m", "--engine", "redis://"+server.Addr, "--", "true")
}

// A deadline of one TTL left the second session no time for its answer.
func TestTryOutlastsAStallThatEndsItsFirstSession(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t)
	testutil.Must(server.Do("CLIENT", "PAUSE", "16500", "WRITE"))(t)
	run(t, exit.OK, nil, "run", "a", "--no-wait", "--engine", "redis://"+server.Addr, "--", "true")
}

func TestTryEndsWhilePostgreSQLCannotGrant(t *testing.T) {
	t.Parallel()
	postgres, _ := startDatabase(t)
	const damage = `CREATE FUNCTION fault() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN FAULT; RETURN NULL; END $$;
		CREATE TRIGGER fault BEFORE INSERT OR UPDATE ON holdfast.holdfast_request EXECUTE FUNCTION fault()`
	for says, fault := range map[string]string{"disk_full": "RAISE disk_full", "PostgreSQL at": "PERFORM pg_sleep(600)"} {
		t.Run(fault, func(t *testing.T) {
			t.Parallel()
			dsn := postgres.Database(t)
			try := []string{"run", "a", "--no-wait", "--engine", dsn, "--", "true"}
			run(t, exit.OK, nil, try...)
			testutil.Must(testutil.OpenDB(t, "pgx", dsn).Exec(strings.Replace(damage, "FAULT", fault, 1)))(t)
			text := run(t, exit.Unreachable, nil, try...).says(says).stderr.String()
			t.Log(text)
			if strings.Contains(text, "TLS") {
				t.Error("it advised TLS settings")
			}
		})
	}
}
