//go:build integration

package filegate_test

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"testing"

	"holdfast/gate/filegate"
)

// With TrustLocks, New failed with only "bad file descriptor", and left a record. The test runs
// itself under strace, which gives NFS's answers: its type, and EBADF for a lock on a read-only file.
func TestNFSIsUnsupported(t *testing.T) {
	const variable = "HOLDFAST_TEST_NFS_DIRECTORY"
	dir := os.Getenv(variable)
	if dir == "" {
		cmd := exec.CommandContext(t.Context(), "strace", "-f", "-e", "trace=statfs,flock",
			"-e", "inject=statfs:poke_exit=@arg2=6969000000000000", "-e", "inject=flock:error=EBADF:when=3+",
			os.Args[0], fmt.Sprintf("-test.run=^%s$", t.Name()))
		cmd.Env = append(os.Environ(), variable+"="+t.TempDir())
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
		return
	}
	runtime.LockOSThread() // strace counts the calls of each thread
	defer runtime.UnlockOSThread()
	for _, trust := range []bool{false, true} {
		_, err := filegate.New(t.Context(), filegate.Config{Path: dir + "/summary", Lock: "invoices", TrustLocks: trust})
		if !errors.Is(err, filegate.ErrCannotFence) || !strings.Contains(err.Error(), "NFS is unsupported") || strings.Contains(err.Error(), "TrustLocks") {
			t.Errorf("TrustLocks %v: got %v", trust, err)
		}
		if left, err := os.ReadDir(dir); err != nil || len(left) > 0 {
			t.Errorf("TrustLocks %v: left %v, %v", trust, left, err)
		}
	}
}
