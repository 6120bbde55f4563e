//go:build integration

package compat

import (
	"errors"
	"io/fs"
	"os"
	"slices"
	"strings"
	"testing"
)

// withdrawn starts the line of a fact that the previous release had, and this one has not.
const withdrawn = "-"

func surfaceFile(name string) string { return "surface-" + name + ".txt" }

// changesSince returns the record that turns the previous surface into s.
func (s surface) changesSince(previous surface) []byte {
	var record strings.Builder
	for _, fact := range previous.without(s) {
		record.WriteString(withdrawn + fact + "\n")
	}
	for _, fact := range s.without(previous) {
		record.WriteString(fact + "\n")
	}
	return []byte(record.String())
}

// apply returns s with the changes of a record.
func (s surface) apply(record []byte) surface {
	var added, removed surface
	for line := range strings.Lines(string(record)) {
		if fact, found := strings.CutPrefix(strings.TrimSuffix(line, "\n"), withdrawn); found {
			removed = append(removed, fact)
		} else {
			added = append(added, fact)
		}
	}
	return slices.Concat(s, added).without(removed)
}

// without returns the facts of s that other lacks, sorted and without repetitions.
func (s surface) without(other surface) surface {
	sorted := slices.Sorted(slices.Values(other))
	return slices.DeleteFunc(slices.Compact(slices.Sorted(slices.Values(s))), func(fact string) bool {
		_, found := slices.BinarySearch(sorted, fact)
		return found
	})
}

// surfaceBefore adds up the records of the releases before r.
func (r release) surfaceBefore(t *testing.T, name string) (s surface) {
	for _, earlier := range releases[:slices.Index(releases, r)] {
		record, err := os.ReadFile(earlier.path(surfaceFile(name)))
		// The first releases lack some clients. A record that is lost fails its own release's test.
		if !errors.Is(err, fs.ErrNotExist) {
			check(t, err)
		}
		s = s.apply(record)
	}
	return s
}

// surface returns all facts of the release. With -record, it first records current as those.
func (r release) surface(t *testing.T, name string, current surface) surface {
	previous := r.surfaceBefore(t, name)
	return previous.apply(r.fixture(t, surfaceFile(name), func() []byte { return current.changesSince(previous) }))
}

func TestSurfaceRecordsAddUp(t *testing.T) {
	var sum surface
	for _, c := range []struct {
		released surface
		record   string
	}{
		{surface{"f requires a", "f takes a"}, "f requires a\nf takes a\n"},
		{surface{"f requires a", "f takes a"}, ""},
		{surface{"f takes a", "g takes b"}, "-f requires a\ng takes b\n"},
	} {
		record := c.released.changesSince(sum)
		wantText(t, string(record), c.record)
		if sum = sum.apply(record); !slices.Equal(sum, c.released) {
			t.Errorf("the records add up to %q, want %q", sum, c.released)
		}
	}
	// Without the withdrawn fact, the argument would count as required by every later release.
	if got := (surface{"f requires a", "f takes a", "g takes b"}).breaks(sum); len(got) != 1 {
		t.Errorf("an argument that had become optional is required again, and the problems are %q", got)
	}
}
