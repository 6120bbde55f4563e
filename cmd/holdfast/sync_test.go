//go:build integration

package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"holdfast/internal/harness/port"
	"holdfast/internal/testkit/testutil"
)

var (
	// strace's option -y prints a descriptor's path after its number.
	tracedWriteOrSync = regexp.MustCompile(`\b(write|fsync)\(\d+<([^>]*)>`)
	tracedNaming      = regexp.MustCompile(`\b(?:rename|link)\w*\([^"]*"([^"]+)"[^"]*"([^"]+)"`)
)

// traceFileCalls runs holdfast, and returns in order its calls that write, sync or name a file.
// They have the forms "write PATH", "fsync PATH" and "name OLD NEW".
func traceFileCalls(t *testing.T, args ...string) (calls []string) {
	trace := filepath.Join(t.TempDir(), "strace")
	strace := []string{"-f", "--seccomp-bpf", "-y", "-o", trace, "-e", "trace=/^(write|fsync|rename|renameat2?|link|linkat)$", binary(t)}
	if out, err := exec.CommandContext(t.Context(), "strace", slices.Concat(strace, args)...).CombinedOutput(); err != nil {
		t.Fatalf("holdfast %q under strace: %v\n%s", args, err, out)
	}
	for line := range strings.Lines(readFile(trace)) {
		if m := tracedWriteOrSync.FindStringSubmatch(line); m != nil {
			calls = append(calls, m[1]+" "+m[2])
		} else if m := tracedNaming.FindStringSubmatch(line); m != nil {
			calls = append(calls, "name "+m[1]+" "+m[2])
		}
	}
	return calls
}

// Without these syncs, a power cut could leave an empty file under the name of a complete one.
func TestFilesAreSyncedBeforeTheyGetTheirNames(t *testing.T) {
	t.Parallel()
	s := startService(t, "serve", "--data", filepath.Join(t.TempDir(), "data"), "--listen", port.For(t))
	dir := testutil.Must(filepath.EvalSymlinks(t.TempDir()))(t)
	noError(t, os.Mkdir(dir+"/backups", 0o700))
	traceFileCalls(t, "cluster", "init", "--dir", dir+"/cluster", "n1=127.0.0.1", "n2=127.0.0.2", "n3=127.0.0.3")
	for _, c := range []struct {
		args           []string
		syncsDirectory bool
	}{
		{[]string{"backup", dir + "/one", "--server", s.addr}, true},
		{[]string{"backup", dir + "/one", "--force", "--server", s.addr}, true},
		{[]string{"backup", "--dir", dir + "/backups", "--server", s.addr}, true},
		{[]string{"cluster", "cert", "renew", "n1", "--dir", dir + "/cluster"}, true},
		{[]string{"lock", "acquire", "a", "--for", "1h", "--handle", dir + "/handle", "--server", s.addr}, false},
	} {
		calls, named := traceFileCalls(t, c.args...), 0
		for i, call := range calls {
			paths, isNaming := strings.CutPrefix(call, "name ")
			if !isNaming {
				continue
			}
			named++
			temporary, final, _ := strings.Cut(paths, " ")
			synced := slices.Index(calls[:i], "fsync "+temporary)
			if synced < 0 || slices.Contains(calls[synced:], "write "+temporary) {
				t.Errorf("%q named %s before it was synced: %q", c.args, final, calls)
			}
			if c.syncsDirectory && !slices.Contains(calls[i:], "fsync "+filepath.Dir(final)) {
				t.Errorf("%q did not sync the directory of %s: %q", c.args, final, calls)
			}
		}
		if named == 0 {
			t.Errorf("%q named no file: %q", c.args, calls)
		}
	}
}
