//go:build integration

package filegate_test

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
)

// fileCalls are the system calls that change, lock or leave files, and how often a
// child makes each at least.
var fileCalls = map[string]int{"openat": 25, "close": 25, "write": 5, "fsync": 6, "flock": 8, "mkdirat": 0, "renameat": 3, "unlinkat": 1}

// The same by the kernel's own list of system calls, so that none is left out:
// strace kills the process right before the nth of a kind. Long runs try each,
// others a part.
func TestCasebookC53_KilledBeforeAnySystemCall(t *testing.T) {
	stride := 10
	if os.Getenv("HOLDFAST_SOAK") != "" {
		stride = 1
	}
	for _, fresh := range []bool{true, false} {
		for call, least := range fileCalls {
			n := 1
			for killBefore(t, fresh, call, n) {
				n += stride
			}
			if n <= least {
				t.Errorf("new directory %t: the child made fewer than %d calls of %s, want %d or more", fresh, n, call, least)
			}
		}
	}
}

// Opening a gate, and Prune, called stat for every file in the directory.
func TestOtherFilesAreNotExamined(t *testing.T) {
	s := newShop(t)
	dir := filepath.Dir(s.path)
	s.check(os.WriteFile(filepath.Join(dir, "bystander"), nil, 0o644))
	cmd := exec.Command("strace", "-f", "-e", "trace=%file", os.Args[0])
	cmd.Env = append(os.Environ(), childPath+"="+s.path, childToken+"="+token(1).String(), childDo+"=prune")
	calls, err := cmd.CombinedOutput()
	if err != nil || !strings.Contains(string(calls), ".ledger.holdfast") || strings.Contains(string(calls), "bystander") {
		t.Errorf("%v\n%s", err, calls)
	}
}

// killBefore reports false if the child made fewer calls than n.
func killBefore(t *testing.T, fresh bool, call string, n int) bool {
	t.Helper()
	s, had := prepared(t, fresh)
	cmd := exec.Command("strace", "-f", "-o", "/dev/null", "-e", "trace="+call, "-e", fmt.Sprintf("inject=%s:signal=SIGKILL:when=%d", call, n), os.Args[0])
	cmd.Env = append(os.Environ(), childPath+"="+s.path, childToken+"="+token(34).String())
	said, err := cmd.Output()
	if err == nil {
		s.afterDeath("done", had, true)
		return false
	}
	failed, ok := errors.AsType[*exec.ExitError](err)
	if !ok || failed.Sys().(syscall.WaitStatus).Signal() != syscall.SIGKILL {
		t.Fatalf("killing before %s %d: %v (this test needs strace, and ptrace must be permitted): %s", call, n, err, said)
	}
	s.afterDeath(fmt.Sprintf("new directory %t, killed before %s %d", fresh, call, n), had, strings.Contains(string(said), "armed"))
	return true
}
