//go:build integration

package main

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"holdfast/internal/harness/venv"
	"holdfast/internal/testkit/testutil"
)

// TestGatesFromAShell runs the shell examples of docs/gates/README.md. Only the
// addresses are replaced.
func TestGatesFromAShell(t *testing.T) {
	t.Parallel()
	dir := shortDir(t)
	s := dev(t, "--sequencer-key", signingKey(t, filepath.Join(t.TempDir(), "key")))
	noError(t, os.Symlink(binary(t), filepath.Join(dir, "holdfast")))
	noError(t, os.WriteFile(filepath.Join(dir, "summary.py"), []byte(gateRecipe(t, "file")), 0o600))
	path := "PATH=" + dir + ":" + filepath.Dir(testutil.Must(venv.Python())(t)) + ":/usr/bin:/bin"
	shell := func(script string, succeeds bool, want string, env ...string) string {
		t.Helper()
		cmd := exec.CommandContext(t.Context(), "sh", "-ec", script)
		cmd.Dir, cmd.Env = dir, slices.Concat(s.on(), env, []string{path, pythonPath(t), binaryVariable + "=1", "GORACE=atexit_sleep_ms=0"})
		out, err := cmd.CombinedOutput()
		if (err == nil) != succeeds || !strings.Contains(string(out), want) {
			t.Fatalf("%s\nended with %v and printed %q; want %q", script, err, out, want)
		}
		return strings.TrimSpace(string(out))
	}
	acquire := func() string { return shell("holdfast run invoices -- printenv HOLDFAST_TOKEN 2>/dev/null", true, "@") }
	old := acquire()
	shell("python3 summary.py", false, "holdfast gate init", "HOLDFAST_TOKEN="+old)
	shell(gateRecipe(t, "shell")+"cat summary.json", true, `{"open": 3}`)
	shell("python3 summary.py", false, "(stale)", "HOLDFAST_TOKEN="+old)

	api := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { fmt.Fprint(w, "paid is ", r.FormValue("paid")) }))
	defer api.Close()
	settings := []string{"--lock", "invoices", "--upstream-max-request", "1m"}
	plain := startGateProxy(t, filepath.Join(dir, "plain"), api.URL, settings...)
	signed := startGateProxy(t, filepath.Join(dir, "signed"), api.URL, append(settings, "--sequencer-keys", "http://"+s.addr, "--audience", "shop")...)
	at := func(p *gateProxy, recipe string) string {
		return regexp.MustCompile(`https?://[\w.:]+`).ReplaceAllLiteralString(gateRecipe(t, recipe), p.url)
	}
	shell(at(plain, "proxy"), true, "paid is true")
	shell(at(plain, "curl"), false, "409", "TOKEN="+old)
	shell(at(plain, "curl"), true, "paid is true", "TOKEN="+acquire())
	shell(at(signed, "signed"), true, "paid is true")
}
