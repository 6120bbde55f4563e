//go:build planted

package bugs

import (
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/cryptotest"

	"holdfast/internal/planted"
	"holdfast/sim"
	"holdfast/sim/internal/spec"
)

// firstSeed returns HOLDFAST_SEED, or 0.
func firstSeed(t *testing.T) uint64 {
	text := os.Getenv("HOLDFAST_SEED")
	if text == "" {
		return 0
	}
	n, err := strconv.ParseUint(text, 10, 64)
	if err != nil {
		t.Fatalf("HOLDFAST_SEED=%q: want a whole number", text)
	}
	return n
}

// hunt runs seeds with a bug until one fails that passes without it, and prints a row
// of the result table.
func hunt(t *testing.T, b bug) {
	defer planted.Plant("")
	run := func(bug string, seed uint64) []spec.Violation {
		planted.Plant(bug)
		cryptotest.SetGlobalRandom(t, seed)
		return sim.Run(b.setup(seed), nil).Violations
	}
	for n := range b.within {
		seed := firstSeed(t) + uint64(n)
		found := run(b.name, seed)
		if len(found) == 0 {
			continue
		}
		if len(run("", seed)) == 0 {
			fmt.Printf("| `%s` | %s | %d | %d | %s | %.1f s |\n", b.name, b.describe(), n+1, b.within, found[0].Property.Text(), found[0].At.Seconds())
			return
		}
		t.Errorf("seed %d also fails without the bug", seed)
	}
	t.Errorf("not caught in %d seeds", b.within)
}

// TestEachPlantedBugIsCaught plants the quick bugs, or what HOLDFAST_PLANTED names: one
// bug, or "all" as in make sim-planted.
func TestEachPlantedBugIsCaught(t *testing.T) {
	which := os.Getenv("HOLDFAST_PLANTED")
	if which != "" && which != "all" {
		i := slices.IndexFunc(caught, func(b bug) bool { return b.name == which })
		if i < 0 {
			t.Fatalf("HOLDFAST_PLANTED=%q: want all or the name of a bug", which)
		}
		hunt(t, caught[i])
		return
	}
	fmt.Println("| bug | what is weaker | seeds | of at most | violated property | after |\n|---|---|--:|--:|---|--:|")
	for _, b := range caught {
		if which == "all" {
			t.Run(b.name, func(t *testing.T) { huntInChild(t, b) })
		} else if b.quick {
			t.Run(b.name, func(t *testing.T) { hunt(t, b) })
		}
	}
}

// huntInChild hunts in parallel with other tests. That takes a process, because the
// planted bug and Raft's randomness are global.
func huntInChild(t *testing.T, b bug) {
	t.Parallel()
	cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^TestEachPlantedBugIsCaught$")
	cmd.Env = append(os.Environ(), "HOLDFAST_PLANTED="+b.name)
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	fmt.Print(strings.TrimSuffix(string(out), "PASS\n"))
}

func (b bug) describe() string {
	if b.focusText == "" {
		return b.what
	}
	return b.what + " (worlds with " + b.focusText + ")"
}

// The table and the code name the same bugs, and docs/testing.md lists those that the
// simulator misses.
func TestEachBugIsPlantedAndDocumented(t *testing.T) {
	repository := os.DirFS("../../..")
	read := func(path string) string {
		text, err := fs.ReadFile(repository, path)
		if err != nil {
			t.Fatal(err)
		}
		return string(text)
	}
	known := map[string]bool{}
	for _, b := range slices.Concat(caught, missed) {
		if known[b.name] || b.what == "" {
			t.Errorf("%s is in the table twice, or has no description", b.name)
		}
		known[b.name] = true
	}
	for _, b := range missed {
		if !strings.Contains(read("docs/testing.md"), "`"+b.name+"`") {
			t.Errorf("docs/testing.md does not mention %s", b.name)
		}
	}
	found := map[string]bool{}
	on := regexp.MustCompile(`planted\.On\("([^"]+)"\)`)
	for _, dir := range []string{"sim/internal/*", "server/*", "internal/client/*", "internal/node/*"} {
		files, _ := fs.Glob(repository, dir+"/*.go") // fails only for a malformed pattern
		for _, file := range slices.DeleteFunc(files, func(f string) bool { return strings.HasSuffix(f, "_test.go") }) {
			for _, m := range on.FindAllStringSubmatch(read(file), -1) {
				if found[m[1]] = true; !known[m[1]] {
					t.Errorf("%s plants %s, which is not in the table", file, m[1])
				}
			}
		}
	}
	for name := range known {
		if !found[name] {
			t.Errorf("%s is planted nowhere", name)
		}
	}
}
