//go:build planted

package bugs

import (
	"cmp"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/cryptotest"

	"holdfast/internal/sim"
	"holdfast/internal/sim/spec"
	"holdfast/internal/testkit/planted"
	"holdfast/internal/testkit/planted/table"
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

// TestEachPlantedBugIsCaught plants the quick bugs, or what HOLDFAST_PLANTED names: one
// bug, or "all" as in make sim-planted. It prints a row for each.
func TestEachPlantedBugIsCaught(t *testing.T) {
	bugs, err := table.Load()
	if err != nil {
		t.Fatal(err)
	}
	named := func(name string) table.Bug {
		i := slices.IndexFunc(bugs, func(b table.Bug) bool { return b.Name == name })
		if i < 0 {
			t.Fatalf("internal/testkit/planted/table has no bug %q", name)
		}
		return bugs[i]
	}
	for name := range searches {
		if b := named(name); b.Test != "" {
			t.Errorf("the search for %s is unused, because %s catches it", name, b.Test)
		}
	}
	which := os.Getenv("HOLDFAST_PLANTED")
	if which != "" && which != "all" {
		catch(t, named(which))
		return
	}
	fmt.Println("| bug | what is weaker | seeds | of at most | violated property, or test | after |\n|---|---|--:|--:|---|--:|")
	for _, b := range bugs {
		if which == "all" {
			t.Run(b.Name, func(t *testing.T) { catchInChild(t, b) })
		} else if searches[b.Name].quick {
			t.Run(b.Name, func(t *testing.T) { catch(t, b) })
		}
	}
}

func catch(t *testing.T, b table.Bug) {
	if b.Test != "" {
		catchByTest(t, b)
	} else {
		catchBySimulation(t, b)
	}
}

// catchBySimulation runs seeds with a bug until one fails that passes without it.
func catchBySimulation(t *testing.T, b table.Bug) {
	s := searches[b.Name]
	seeds := cmp.Or(s.within, defaultSeeds)
	if s.batch {
		seeds = batchRuns
	}
	run := func(bug string, seed uint64) []spec.Violation {
		if err := planted.Plant(bug); err != nil {
			t.Fatal(err)
		}
		setup := s.setup(seed)
		cryptotest.SetGlobalRandom(t, setup.Seed)
		return sim.Run(setup, nil).Violations
	}
	for n := range seeds {
		seed := firstSeed(t) + uint64(n)
		found := run(b.Name, seed)
		if len(found) == 0 {
			continue
		}
		if len(run("", seed)) == 0 {
			fmt.Printf("| `%s` | %s | %d | %d | %s | %.1f s |\n", b.Name, b.Description, n+1, seeds, found[0].Property.Text(), found[0].At.Seconds())
			return
		}
		t.Errorf("seed %d also fails without the bug", seed)
	}
	t.Errorf("not caught in %d seeds", seeds)
}

// catchByTest requires a bug's test to pass without it and fail with it. Only a text bug
// can name an integration test.
func catchByTest(t *testing.T, b table.Bug) {
	root, err := filepath.Abs("../../..")
	if err != nil {
		t.Fatal(err)
	}
	run := func(bug string) ([]byte, error) {
		dir, pattern := root, "^"+strings.ReplaceAll(b.Test, "/", "$/^")+"$"
		args := []string{"test", "./" + b.TestDir, "-vet=off", "-count=1", "-failfast", "-timeout=60m", "-run=" + pattern}
		// Some searches run a sample in the required tier, which must be enough to catch the bug.
		env := []string{planted.Env + "=" + bug, "HOLDFAST_TEST_TIER=required"}
		switch {
		case !b.IsText():
			args = append(args, "-overlay=bin/planted/overlay.json")
		case bug == "":
			args = append(args, "-tags=integration")
		case strings.HasPrefix(b.Edits[0].File, "clients/"):
			args = append(args, "-tags=integration")
			dir = copyWith(t, root, b)
		default:
			args = append(args, "-tags=integration")
			// Unlike an argument, this also reaches the program that the test builds.
			env = append(env, "GOFLAGS="+os.Getenv("GOFLAGS")+" '-overlay="+filepath.Join(root, "bin/planted", bug, "overlay.json")+"'")
		}
		cmd := exec.CommandContext(t.Context(), "go", args...)
		cmd.Dir = dir
		cmd.Env = append(cmd.Environ(), env...)
		return cmd.CombinedOutput()
	}
	if out, err := run(""); err != nil {
		t.Fatalf("%s fails without the bug: %v\n%s", b.Test, err, out)
	}
	if out, _ := run(b.Name); !strings.Contains(string(out), "--- FAIL: "+b.Test) {
		t.Fatalf("not caught by %s:\n%s", b.Test, out)
	}
	fmt.Printf("| `%s` | %s | | | `%s` in %s | |\n", b.Name, b.Description, b.Test, b.TestDir)
}

// catchInChild runs catch in parallel with other tests. That takes a process, because the
// planted bug and Raft's randomness are global.
func catchInChild(t *testing.T, b table.Bug) {
	t.Parallel()
	cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^TestEachPlantedBugIsCaught$")
	cmd.Env = append(os.Environ(), "HOLDFAST_PLANTED="+b.Name)
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	fmt.Print(strings.TrimSuffix(string(out), "PASS\n"))
}
