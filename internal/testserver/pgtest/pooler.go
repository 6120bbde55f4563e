package pgtest

import (
	"fmt"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
)

// Pooler starts a real PgBouncer before the cluster, which pools by mode: session,
// transaction or statement. It returns how to reach a database through it, and ends
// with the test.
func (c *Cluster) Pooler(t testing.TB, mode string) (dsn func(database string) string) {
	t.Helper()
	pgbouncer, err := program("pgbouncer")
	if err != nil {
		t.Fatal(err)
	}
	dir, err := os.MkdirTemp("", "pooler-")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	config, log := filepath.Join(dir, "ini"), filepath.Join(dir, "log")
	text := fmt.Sprintf(`[databases]
* = host=%[1]s port=%[2]d user=postgres
[pgbouncer]
listen_addr =
listen_port = 6432
unix_socket_dir = %[3]s
auth_type = any
logfile = %[4]s
pool_mode = %[5]s
`, c.dir, c.port, dir, log, mode)
	if err := os.WriteFile(config, []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
	if err := c.account.Own(dir); err != nil {
		t.Fatal(err)
	}
	server := exec.Command(pgbouncer, "-q", config)
	server.SysProcAttr = c.account.Attributes(syscall.SIGQUIT)
	server.Dir = dir
	ended, err := tied(server)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = server.Process.Signal(syscall.SIGQUIT) // it may have ended already
		<-ended
	})
	dsn = func(database string) string {
		// What was prepared in one session is not there in the next.
		return fmt.Sprintf("postgres://postgres@/%s?host=%s&port=6432&default_query_exec_mode=exec", url.PathEscape(database), url.QueryEscape(dir))
	}
	if err := await(dsn("postgres"), ended, log); err != nil {
		t.Fatal(err)
	}
	return dsn
}
