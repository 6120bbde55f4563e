package tree

import (
	"cmp"
	"fmt"
	"testing"
)

// Forks run beside reads without a lock. Their users are state machines, whose tests run without
// the race detector.
func TestForkWritesNothingToTheOriginal(t *testing.T) {
	original := New(2, cmp.Less[int])
	original.ReplaceOrInsert(1)
	header := func() string { return fmt.Sprintf("%+v", *original.(bTree[int]).items) }
	before := header()
	fork := original.Fork()
	fork.ReplaceOrInsert(2)
	if after := header(); after != before {
		t.Errorf("the original changed from %s to %s", before, after)
	}
	if original.Has(2) || !fork.Has(1) || !fork.Has(2) {
		t.Error("the fork is not an independent copy")
	}
}
