//go:build integration

package main

import (
	"encoding/json"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"holdfast/cmd/internal/cli/exit"
	"holdfast/cmd/internal/cli/tokencmd"
	"holdfast/fence/sequencer"
)

// signingKey makes a key with the command that the manual names.
func signingKey(t *testing.T, path string) string {
	t.Helper()
	if out, err := exec.Command("openssl", "genpkey", "-algorithm", "ed25519", "-out", path).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	return path
}

// A command under a lock has its token signed, with what holdfast run gives it,
// and a gate that has the published keys believes it.
func TestSequencer(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	s := dev(t, "--sequencer-key", signingKey(t, filepath.Join(dir, "a"))+","+signingKey(t, filepath.Join(dir, "b")))
	end := filepath.Join(dir, "end")
	p := start(t, s.on(), "run", "invoices", "--ttl", "30s", "--share-session", "--", "bash", "-c",
		`"$2" sequencer invoices --token "$HOLDFAST_TOKEN" --audience shop && "$2" sequencer invoices --token "$HOLDFAST_TOKEN_NUMBER" && env | grep ^HOLDFAST_SESSION= && `+untilFile, "x", end, binary(t))
	h := s.holds(t, "invoices")
	eventually(t, "two sequencers and the proof", func() bool { return strings.Count(p.stdout.String(), "\n") == 3 })
	lines := strings.Split(p.stdout.String(), "\n")
	proof := lines[2]

	res, err := http.Get("http://" + s.addr + "/.well-known/jwks.json")
	if err != nil {
		t.Fatal(err)
	}
	set, err := io.ReadAll(res.Body)
	res.Body.Close()
	if err != nil {
		t.Fatal(err)
	}
	keys, err := sequencer.ParseKeys(set)
	if err != nil || len(keys) != 2 {
		t.Fatalf("%s: %v", set, err)
	}
	for i, audience := range []string{"shop", ""} {
		if got, err := (&sequencer.Verifier{Keys: keys, Audience: audience}).Verify(t.Context(), lines[i]); err != nil || got.String() != h.Token {
			t.Errorf("for %q: %v, %v; want %s", audience, got, err, h.Token)
		}
	}
	check := func(code int, text string) tokencmd.CheckedJSON {
		t.Helper()
		var out tokencmd.CheckedJSON
		if err := json.Unmarshal([]byte(run(t, code, s.on(), "token", "check", text, "-o", "json").stdout.String()), &out); err != nil {
			t.Fatal(err)
		}
		return out
	}
	if c := check(0, lines[0]); c.State != "current" || c.Audience != "shop" || c.Token != h.Token || c.Holder == nil || c.Holder.Grant != h.Grant {
		t.Errorf("%+v", c)
	}
	if text := run(t, 0, s.on(), "token", "check", h.Token).stdout.String(); !strings.Contains(text, "current: lock invoices is held by") {
		t.Errorf("printed %q", text)
	}
	check(exit.TokenForeign, lines[0][:len(lines[0])-9])
	run(t, exit.TokenForeign, s.on(), "token", "check", "99"+h.Token).says("never issued")
	run(t, exit.Usage, s.on(), "token", "check", "33").says("token")
	run(t, exit.Usage, s.on(), "sequencer", "invoices", "--token", h.Token).says("HOLDFAST_SESSION", "--share-session")
	run(t, exit.Usage, append(s.on(), proof), "sequencer", "orders", "--token", h.Token).says(`belongs to lock "invoices"`)
	run(t, exit.Usage, append(s.on(), "HOLDFAST_SESSION=1.2"), "sequencer", "invoices", "--token", h.Token).says("ID.SECRET")

	if err := os.WriteFile(end, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	p.expect(0)
	run(t, exit.TokenEnded, s.on(), "token", "check", lines[0]).says("not current")

	run(t, exit.TokenEnded, append(s.on(), proof), "sequencer", "invoices", "--token", h.Token)
	run(t, exit.TokenEnded, append(s.on(), proof), "sequencer", "invoices", "--token", h.TokenNumber)
}

// A primary's command has its token signed in the same way.
func TestSequencerOfAPrimary(t *testing.T) {
	t.Parallel()
	s := dev(t, "--sequencer-key", signingKey(t, filepath.Join(t.TempDir(), "a")))
	p := run(t, 0, s.on(), "elect", "primary", "--stop-on-success", "--share-session", "--",
		"sh", "-c", `"$0" sequencer "$HOLDFAST_LOCK" --token "$HOLDFAST_TOKEN" --audience shop`, binary(t))
	if text := p.stdout.String(); strings.Count(text, ".") != 2 {
		t.Errorf("printed %q", text)
	}
}
