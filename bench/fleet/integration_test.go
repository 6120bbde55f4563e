//go:build integration && linux

package main

import (
	"testing"
	"time"

	"holdfast/internal/testkit/testbin"
)

func TestIdleHoldersAreMeasured(t *testing.T) {
	worker, err := testbin.Build(t.TempDir(), "holdfast/bench/fleet/goworker")
	if err != nil {
		t.Fatal(err)
	}
	*goWorker, *holdfastProgram = worker, testbin.Holdfast(t)
	*holders, *ttl = 3, time.Hour
	*ramp, *settle, *window = time.Millisecond, 0, 2*time.Second
	for _, *useTLS = range []bool{false, true} {
		if cost, err := measureIdle(t.Context(), "go"); err != nil || cost.packets <= 0 {
			t.Errorf("with TLS %t, a holder costs %+v, %v", *useTLS, cost, err)
		}
	}
	if err := runTable(t.Context()); err != nil {
		t.Error(err)
	}
}
