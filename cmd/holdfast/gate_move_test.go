//go:build integration

package main

import (
	"path/filepath"
	"testing"
	"time"

	"holdfast"
	"holdfast/cmd/internal/cli/exit"
	"holdfast/cmd/internal/foreign"
	"holdfast/fence"
	"holdfast/gate/filegate"
	"holdfast/internal/testkit/lockertest"
)

// Moving from one engine to another, as docs/guides/engines.md says.
func TestMoveToAnotherEngine(t *testing.T) {
	t.Parallel()
	const lock = "moving"
	old, new := foreignWorlds["postgres"](t), foreignWorlds["etcd"](t)
	document := filepath.Join(t.TempDir(), "summary.json")
	gate, err := filegate.New(t.Context(), filegate.Config{Path: document, Lock: lock, Bound: time.Minute})
	if err != nil {
		t.Fatal(err)
	}
	take := func(w foreignWorld) (fence.Token, error) { // by a program that guards the file
		t.Helper()
		system, err := foreign.Parse(w.engine(w.servers[0]), nil)
		if err != nil {
			t.Fatal(err)
		}
		line, err := system.Open(t.Context(), &holdfast.Options{})
		if err != nil {
			t.Fatal(err)
		}
		defer lockertest.Close(line)
		g, err := line.Fenced.Acquire(t.Context(), lock, holdfast.Arm(gate))
		if err != nil {
			return fence.Token{}, err
		}
		return g.Token(), g.Release(t.Context())
	}
	before, err := take(old)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := take(new); fence.KindOf(err) != fence.KindDomain {
		t.Errorf("the new system's token before the move: %v, want a refusal", err)
	}
	move := []string{"gate", "move", "--kind", "file", "--path", document, "--lock", lock, "--engine"}
	run(t, exit.OK, nil, append(move, new.engine(new.servers[0]))...)
	if _, err := take(new); err != nil {
		t.Errorf("the new system's token after the move: %v", err)
	}
	if err := gate.Arm(t.Context(), before); fence.KindOf(err) != fence.KindDomain {
		t.Errorf("a holder from before: %v, want that its domain is refused", err)
	}
	run(t, exit.OK, nil, append(move, old.engine(old.servers[0]))...) // and back
	if err := gate.Arm(t.Context(), before); fence.KindOf(err) != fence.KindStale {
		t.Errorf("a holder from before, when the gate is back: %v, want that it is stale", err)
	}
	if _, err := take(old); err != nil {
		t.Errorf("the old system's token when the gate is back: %v", err)
	}
}
