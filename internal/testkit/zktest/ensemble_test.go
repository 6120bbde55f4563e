//go:build integration

package zktest_test

import (
	"testing"

	"holdfast/internal/testkit/testwait"
	"holdfast/internal/testkit/zktest"
)

// One of three leads; another does after its death; the old one follows.
func TestEnsemble(t *testing.T) {
	e, err := zktest.Start()
	if err != nil {
		t.Fatal(err)
	}
	defer func() {
		if err := e.Stop(); err != nil {
			t.Error(err)
		}
	}()
	first := e.Leader()
	if first == nil {
		t.Fatal("nobody leads")
	}
	first.Kill()
	if got := first.Ask("srvr"); got != "" {
		t.Errorf("a dead server says %q", got)
	}
	// A server that returns before the election has ended can win it.
	testwait.Until(t, "another leader", func() bool { return e.Leader() != nil })
	if err := e.Run(); err != nil {
		t.Fatal(err)
	}
	if second := e.Leader(); second == nil || second == first {
		t.Errorf("after the leader's death and return %v leads", second)
	}
}
