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

// TestGettingStarted runs the sh blocks of docs/getting-started.md in one shell
// and compares the output with its text blocks. Only the port is replaced.
func TestGettingStarted(t *testing.T) {
	t.Parallel()
	page, err := os.ReadFile("../../docs/getting-started.md")
	noError(t, err)
	blocks := map[string]string{}
	for _, m := range regexp.MustCompile("(?s)```(\\w+)\n(.*?)```").FindAllStringSubmatch(string(page), -1) {
		blocks[m[1]] += m[2]
	}
	bin := t.TempDir()
	noError(t, os.Symlink(binary(t), filepath.Join(bin, "holdfast")))

	ctx, cancel := context.WithTimeout(t.Context(), 3*patience)
	defer cancel()
	script := strings.ReplaceAll(blocks["sh"], "127.0.0.1:7433", port.For(t))
	cmd := exec.CommandContext(ctx, "sh", "-ec", script)
	cmd.Dir = t.TempDir()
	cmd.Env = append(os.Environ(), "PATH="+bin+":"+os.Getenv("PATH"), "no_proxy=*")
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
}
