package redistest

import (
	"os"
	"path/filepath"
	"testing"

	"holdfast/internal/testkit/testwait"
)

// StartAfterFailedSnapshot starts a server that refuses writes and PING with MISCONF. Setting
// stop-writes-on-bgsave-error to no ends that.
func StartAfterFailedSnapshot(t testing.TB) *Server {
	t.Helper()
	dir := t.TempDir()
	s := Start(t, "--dir", dir, "--save", "3600 1")
	// The finished snapshot cannot replace a directory.
	if err := os.Mkdir(filepath.Join(dir, "dump.rdb"), 0o700); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _, _ = s.Do("CONFIG", "SET", "save", "") }) // or it would refuse to stop
	if _, err := s.Do("BGSAVE"); err != nil {
		t.Fatal(err)
	}
	testwait.Until(t, "the snapshot has failed", func() bool { return s.says("rdb_last_bgsave_status:err", "INFO", "persistence") })
	return s
}
