package pgtest

import (
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"testing"

	"holdfast/internal/harness/proc"
)

// Pooler starts a real PgBouncer before the cluster, which pools by mode: session,
// transaction or statement. It returns how to reach a database through it, and ends
// with the test.
func (c *Cluster) Pooler(t testing.TB, mode string) (dsn func(database string) string) {
	t.Helper()
	pgbouncer, err := proc.Find("pgbouncer", "pgbouncer")
	if err != nil {
		t.Fatal(err)
	}
	dir, err := c.account.TempDir("pooler-", true)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	config := filepath.Join(dir, "ini")
	text := fmt.Sprintf(`[databases]
* = host=%[1]s port=%[2]d user=postgres
[pgbouncer]
listen_addr =
listen_port = 6432
unix_socket_dir = %[3]s
auth_type = any
pool_mode = %[4]s
`, c.dir, c.port, dir, mode)
	if err := os.WriteFile(config, []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
	server := &proc.Program{Args: []string{pgbouncer, config}, Dir: dir, Account: c.account}
	if err := server.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = server.Stop() })
	dsn = func(database string) string {
		// What was prepared in one session is not there in the next.
		return fmt.Sprintf("postgres://postgres@/%s?host=%s&port=6432&default_query_exec_mode=exec", url.PathEscape(database), url.QueryEscape(dir))
	}
	if err := await(server, dsn("postgres")); err != nil {
		t.Fatal(err)
	}
	return dsn
}
