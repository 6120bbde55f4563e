//go:build integration

package main

import (
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"holdfast/cmd/internal/cli/exit"
	"holdfast/gate/httpgate"
)

// The recipe of docs/gates/signed-tokens.md: a command under a lock has its token signed, and
// writes through a proxy that wants proof.
func TestGateHTTPWantsProof(t *testing.T) {
	t.Parallel()
	api := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, "paid") }))
	defer api.Close()
	s := dev(t, "--sequencer-key", signingKey(t, filepath.Join(t.TempDir(), "a")))
	p := startGateProxy(t, filepath.Join(shortDir(t), "marks"), api.URL, "--lock", "invoices", "--upstream-max-request", "1m",
		"--sequencer-keys", "http://"+s.addr, "--audience", "shop")
	write := func(audience string) *program {
		t.Helper()
		return run(t, 0, s.on(), "run", "invoices", "--share-session", "--", "sh", "-c", `
			T=$("$0" sequencer invoices --token "$HOLDFAST_TOKEN" --audience "$2") || exit
			curl -sS -X POST -H "Fencing-Token: $T" "$1`+httpgate.ArmPath+`?lock=invoices"
			curl -sS -X POST -H "Fencing-Token: $T" "$1/invoices/7" -d paid=true
			curl -sS -X POST -H "Fencing-Token: $HOLDFAST_TOKEN" "$1/invoices/7" -d paid=true -w '\n%{http_code}'`,
			binary(t), p.url, audience)
	}
	if text := write("shop").stdout.String(); !strings.HasPrefix(text, "paid{") || !strings.Contains(text, `"kind":"untrusted"`) || !strings.HasSuffix(text, "\n403") {
		t.Errorf("printed %q; want the signed request answered, and the plain one refused", text)
	}
	if text := write("warehouse").stdout.String(); strings.Contains(text, "paid") || strings.Count(text, `"kind":"untrusted"`) != 3 {
		t.Errorf("for another gate: %q", text)
	}
}

func TestGateKeysFlags(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	broken := filepath.Join(dir, "broken.json")
	if err := os.WriteFile(broken, []byte("{}"), 0o600); err != nil {
		t.Fatal(err)
	}
	good := []string{"gate", "http", "--upstream", "http://127.0.0.1:1", "--marks", filepath.Join(dir, "m"), "--upstream-max-request", "1s", "--lock", "a"}
	for _, c := range []struct {
		flags []string
		says  string
	}{
		{[]string{"--audience", "shop"}, "--audience requires --sequencer-keys"},
		{[]string{"--sequencer-keys", filepath.Join(dir, "none")}, "want the URL of the lock service, or a file"},
		{[]string{"--sequencer-keys", broken}, "no public Ed25519 key"},
		{[]string{"--sequencer-keys", "http://locks.example:7433"}, "want https"},
		{[]string{"--sequencer-keys", "https://locks.example:7433", "--audience", strings.Repeat("a", 257)}, "--audience"},
	} {
		if code, _, errs := execute(append(good[:len(good):len(good)], c.flags...)...); code != exit.Usage || !strings.Contains(errs, c.says) {
			t.Errorf("%q: code %d, %q; want %d and %q", c.flags, code, errs, exit.Usage, c.says)
		}
	}
}
