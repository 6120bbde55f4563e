//go:build integration

package main

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// TestGatesFromAShell runs the examples of docs/gates/README.md and docs/gates/http.md that arm
// a gate in a separate step. Only the addresses are replaced.
func TestGatesFromAShell(t *testing.T) {
	t.Parallel()
	s := newGateShell(t)
	s.save("summary.py", gateRecipe(t, "file"))
	shell := func(script string, succeeds bool, want string, env ...string) string {
		t.Helper()
		cmd := exec.CommandContext(t.Context(), "sh", "-ec", script)
		cmd.Dir, cmd.Env = s.dir, slices.Concat(s.env, env)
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
	proxy := startGateProxy(t, filepath.Join(s.dir, "marks"), api.URL, "--lock", "invoices", "--upstream-max-request", "1m")
	shell(recipeAt(t, "curl", proxy.url), true, "paid is true", "TOKEN="+acquire())
	shell(recipeAt(t, "curl", proxy.url), false, "409", "TOKEN="+old)
}
