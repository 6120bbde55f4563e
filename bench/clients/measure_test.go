package main

import (
	"slices"
	"strings"
	"testing"
)

// The side that went first in every round had an advantage.
func TestOrderOfTheSidesAlternates(t *testing.T) {
	usual := *rounds
	t.Cleanup(func() { *rounds = usual })
	*rounds = 3
	sides := []string{"a", "b", "c"}
	if got, want := strings.Join(inTurns(sides), ""), "abc"+"cba"+"abc"; got != want {
		t.Errorf("got the turns %s, want %s", got, want)
	}
	if !slices.IsSorted(sides) {
		t.Errorf("the caller's sides were reordered to %q", sides)
	}
}
