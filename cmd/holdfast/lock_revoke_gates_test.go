//go:build integration

package main

import (
	"encoding/json"
	"path/filepath"
	"strings"
	"testing"

	"holdfast/cmd/internal/cli/exit"
	"holdfast/cmd/internal/cli/lockcmd"
	"holdfast/fence"
)

// One call takes a grant back and shuts the gates of every kind to it. A gate that
// cannot be found is noticed before anything is revoked.
func TestLockRevokeArms(t *testing.T) {
	t.Parallel()
	const lock = "r"
	places := guardedPlaces(t, lock)
	s := dev(t)
	p := start(t, s.on(), "run", lock, "--ttl", "10s", "--grace", "300ms", "--", "bash", "-c", untilFile, "x", filepath.Join(t.TempDir(), "never")).runs("bash")
	h := s.holds(t, lock)
	old, err := fence.ParseToken(h.Token)
	if err != nil {
		t.Fatal(err)
	}
	revoke := []string{"lock", "revoke", lock, "--token", h.Grant, "--now"}
	for _, p := range places {
		if err := p.gate.Arm(t.Context(), old); err != nil {
			t.Fatal(err)
		}
		revoke = append(revoke, "--arm", p.kind+"="+p.flags[3])
	}

	for arm, want := range map[string]string{
		"sqlite":                     "want sqlite=PLACE, where PLACE is the database file",
		"postgres":                   "want postgres=PLACE",
		"tape=/dev/st0":              `unknown gate kind "tape": want one of`,
		"file=" + places[0].flags[3]: "there is no gate beside",
	} {
		code := exit.Usage
		if strings.HasPrefix(arm, "file") {
			code = exit.Missing
		}
		run(t, code, s.on(), append(revoke, "--arm", arm)...).says("nothing revoked", want)
	}
	if l, _ := s.lock(t, lock); len(l.Holders) != 1 || l.Holders[0].Revoked {
		t.Fatalf("a gate was not found, and the lock is %+v; want it held as before", l)
	}

	var out lockcmd.RevokedJSON
	if err := json.Unmarshal([]byte(run(t, 0, s.on(), append(revoke, "-o", "json")...).stdout.String()), &out); err != nil {
		t.Fatal(err)
	}
	if len(out.Armed) != len(places) {
		t.Fatalf("armed %+v, want %d gates", out.Armed, len(places))
	}
	for i, p := range places {
		if a := out.Armed[i]; !a.Armed || !strings.HasPrefix(a.Gate, p.kind) || strings.Contains(a.Gate, "://") && p.kind == "postgres" {
			t.Errorf("%s: %+v", p.kind, a)
		}
		if err := p.gate.Arm(t.Context(), old); fence.KindOf(err) != fence.KindStale {
			t.Errorf("%s: the old holder's token got %v, want it stale", p.kind, err)
		}
	}
	p.expect(exit.Lost).says("revoked")
}
