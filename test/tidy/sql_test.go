//go:build integration

package tidy

import (
	"os/exec"
	"testing"
)

// A server in FIPS mode refuses md5(), so the gate could not be installed there.
func TestNoShippedSQLUsesMD5(t *testing.T) {
	search := exec.CommandContext(t.Context(), "git", "grep", "--untracked", "-niE", `\bmd5 *\(`, "--",
		"*.sql", "*.tmpl", "*.go", "*.py", "*.ts", "*.java",
		":!*_test.go", ":!*/testdata/*", ":!*/test/*", ":!*/tests/*")
	search.Dir = root
	const noMatch = 1
	if found, err := search.CombinedOutput(); search.ProcessState.ExitCode() != noMatch {
		t.Errorf("want no call of md5 (%v):\n%s", err, found)
	}
}
