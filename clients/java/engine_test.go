//go:build integration

package java_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"holdfast/internal/harness/proc"
	"holdfast/internal/testkit/pgtest"
	"holdfast/internal/testkit/testutil"
	"holdfast/internal/testkit/testwait"
)

// A holder is testdata/Holder.java, which keeps its locks in PostgreSQL.
type holder struct {
	program proc.Program
	folder  string
}

func startHolder(t *testing.T, url string, steps ...string) *holder {
	java := filepath.Join(os.Getenv("JAVA_HOME"), "bin", "java")
	if os.Getenv("JAVA_HOME") == "" {
		java = testutil.Must(exec.LookPath("java"))(t)
	}
	h := &holder{folder: t.TempDir()}
	h.program.Args = []string{java, "-XX:TieredStopAtLevel=1", "-cp", "target/adapter.jar", "testdata/Holder.java", url, h.folder}
	h.program.Args = append(h.program.Args, steps...)
	testutil.Check(t, h.program.Start())
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("the holder's output:\n%s", h.program.Output())
		}
		_ = h.program.Stop() // it has usually exited
	})
	return h
}

func (h *holder) begin(t *testing.T, step string) {
	testutil.Check(t, os.WriteFile(filepath.Join(h.folder, step), nil, 0o600))
}

func (h *holder) await(t *testing.T, step string) {
	testwait.Until(t, "the step "+step, func() bool { return strings.Contains(h.program.Output(), step+": kept by 1") })
}

// JUnit cannot stop a database, so this test drives a Java program.
func TestEngineOutlastsACrashAnAbsentStandbyAndAFailover(t *testing.T) {
	run(t, nil, "./build")
	primary := testutil.Must(pgtest.Start())(t)
	t.Cleanup(func() { _ = primary.Stop() })
	standby := testutil.Must(primary.StartReplica())(t)
	t.Cleanup(func() { _ = standby.Stop() })
	url := fmt.Sprintf("jdbc:postgresql://127.0.0.1:%d,127.0.0.1:%d/postgres?user=postgres", primary.Port(), standby.Port())
	h := startHolder(t, url, "start", "crash", "standby", "failover")
	h.begin(t, "start")
	h.await(t, "start")

	testutil.Check(t, primary.End())
	h.begin(t, "crash")
	testutil.Check(t, primary.Run())
	h.await(t, "crash")

	// A commit whose wait for the standby is cancelled succeeds, with only a warning.
	testutil.Check(t, standby.End())
	db := testutil.OpenDB(t, "pgx", primary.DSN("postgres"))
	testutil.Must(db.ExecContext(t.Context(), "ALTER SYSTEM SET synchronous_standby_names = '*'"))(t)
	testutil.Check(t, primary.Shutdown())
	testutil.Check(t, primary.Run())
	db = testutil.OpenDB(t, "pgx", primary.DSN("postgres"))
	h.begin(t, "standby")
	cancelled := 0
	testwait.Until(t, "five cancelled commits", func() bool {
		var count int
		const cancel = "SELECT count(pg_cancel_backend(pid)) FROM pg_stat_activity WHERE wait_event = 'SyncRep'"
		testutil.Check(t, db.QueryRowContext(t.Context(), cancel).Scan(&count))
		if strings.Contains(h.program.Output(), "standby: granted") {
			t.Fatal("a grant was returned that the standby lacks")
		}
		cancelled += count
		return cancelled >= 5
	})
	testutil.Check(t, standby.Run())
	h.await(t, "standby")

	testutil.Check(t, primary.End())
	h.begin(t, "failover")
	testutil.Check(t, standby.Promote())
	h.await(t, "failover")
}
