//go:build unix

package pair

import (
	"context"
	"encoding/json"
	"errors"
	"os"
	"testing"

	"holdfast/fence"
	"holdfast/fence/fencetest"
)

// Errors with which a Write that did not succeed may say what that means; it
// wraps them. Refusals and [fence.ErrUndrained] need no help, and
// [context.DeadlineExceeded] counts as ErrUnknown; after any other error the
// test fails.
var (
	// ErrNotWritten is for a write that did not take effect, though no token
	// was refused: another was quicker, a connection was lost before.
	ErrNotWritten = errors.New("not written")
	// ErrUnknown is for a write that may have taken effect.
	ErrUnknown = errors.New("written or not")
)

// Lock is the lock of all tokens that are handed out.
const Lock = "invoices"

// A Harness connects the test to one kind of gate. The functions with a where
// run in several processes: what they share, they share through the resource.
type Harness struct {
	// New makes a fresh resource and says where it is: a path, an address.
	// It runs in the test's own process only.
	New func(t *testing.T) (where string)
	// Open opens a gate for Lock on the resource. Let its waits have a bound
	// of about 100 ms: holders are stopped within its step too.
	Open func(t *testing.T, where string) (Gate, error)
	// Bare opens the same resource without a gate. The function that it
	// returns appends an entry whatever the token.
	Bare func(t *testing.T, where string) (func(ctx context.Context, t fence.Token, value string) error, error)
	// Ledger returns what took effect at the resource, oldest first.
	Ledger func(t *testing.T, where string) []fencetest.Entry
	// Writers is how many processes write. Default 2.
	Writers int
}

// A Gate is what a writer needs: part of a [fencetest.Gate].
type Gate interface {
	Arm(ctx context.Context, t fence.Token) error
	// Write appends Value to the ledger through the gate. The fields Fail,
	// Inside and Final are not used.
	Write(ctx context.Context, w fencetest.Write) error
}

// How many writes must pass the gate, and how many past it are enough to see
// corruption. A long run does the first with several resources in turn: where each
// write replaces the whole ledger, and each late one reads it, writes to a single
// one get slower and slower.
const (
	guardedWrites = 500
	soakResources = 4
	bareWrites    = 60
)

const soakVariable = "HOLDFAST_SOAK"

// Run has writers of several processes write through the gate, and then past
// it. It must be the first thing that a test does, and it may be called once
// in a test: in a writer's process it does not return.
func Run(t *testing.T, h Harness) {
	t.Helper()
	h.Writers = max(h.Writers, 2)
	if text := os.Getenv(roleVariable); text != "" {
		var r role
		if err := json.Unmarshal([]byte(text), &r); err != nil {
			t.Fatal(err)
		}
		h.write(t, r)
		return
	}
	resources := 1
	if os.Getenv(soakVariable) != "" {
		resources = soakResources
	}
	for range resources {
		refused, err := h.play(t, true, guardedWrites)
		if err != nil {
			t.Fatalf("through the gate: %v", err)
		}
		if refused == 0 {
			t.Fatal("through the gate: no late write was refused, so nothing was tested")
		}
		t.Logf("%d writes passed, %d late ones were refused", guardedWrites, refused)
	}
	_, err := h.play(t, false, bareWrites)
	if !errors.Is(err, errCorrupt) {
		t.Fatalf("past the gate: got %v; want corruption, else this test sees nothing", err)
	}
	t.Logf("past the gate: %v", err)
}
