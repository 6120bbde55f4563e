//go:build integration

package main

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"holdfast/internal/harness/port"
)

// pauses stand for the time in which a reader types the command after one that runs in the
// background. Each is a condition to wait for.
var pauses = map[string]string{
	"holdfast serve": `holdfast lock list`,
	"echo first":     `holdfast lock get invoices -o json | grep '"token"'`,
	"echo second":    `holdfast lock get invoices -o json | tr -d ' ' | grep '"waiters":1'`,
}

// TestGettingStarted runs the sh blocks of docs/start/getting-started.md in one shell
// and compares the output with its text blocks. Only the port is replaced.
func TestGettingStarted(t *testing.T) {
	t.Parallel()
	page, err := os.ReadFile("../../docs/start/getting-started.md")
	noError(t, err)
	blocks := map[string]string{}
	for _, m := range regexp.MustCompile("(?s)```(\\w+)\n(.*?)```").FindAllStringSubmatch(string(page), -1) {
		if strings.HasPrefix(m[2], "holdfast lock get") {
			m[2] = "{ " + m[2] + "} >lock.txt\n" // it has times and a host name
		}
		blocks[m[1]] += m[2]
		for command, condition := range pauses {
			if strings.Contains(m[2], command) {
				blocks["sh"] += "until { " + condition + "; } >/dev/null 2>&1; do sleep 0.1; done\n"
			}
		}
	}
	bin := t.TempDir()
	noError(t, os.Symlink(binary(t), filepath.Join(bin, "holdfast")))

	ctx, cancel := context.WithTimeout(t.Context(), 3*patience)
	defer cancel()
	addr := port.For(t)
	cmd := exec.CommandContext(ctx, "bash", "-ec", blocks["sh"])
	cmd.Dir = t.TempDir()
	cmd.Env = append(os.Environ(), "PATH="+bin+":"+os.Getenv("PATH"), "HOLDFAST_LISTEN="+addr, "HOLDFAST_SERVER="+addr)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	var stdout, stderr strings.Builder
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	if err := cmd.Run(); err != nil {
		_ = cmd.Cancel() // the script did not stop its server
		t.Errorf("script failed: %v", err)
	}
	if stdout.String() != blocks["text"] || !strings.Contains(stderr.String(), "stale") {
		t.Errorf("stdout:\n%s\nwant:\n%s\nstderr, which should report a stale token:\n%s", &stdout, blocks["text"], &stderr)
	}
	if shown, err := os.ReadFile(filepath.Join(cmd.Dir, "lock.txt")); !strings.Contains(string(shown), "waiting") {
		t.Errorf("lock get showed no waiter: %s, %v", shown, err)
	}
}
