// Command testrun runs the repository's tests, and reports where the time went. It has two
// queues: a limited number of tests that use the real clock, and beside them, at the lowest
// priority, the work that a stall cannot fail. A job starts when what it needs exists.
// No test is ever retried. The variable GOMAXPROCS limits how many cores the run uses.
//
// Run it from the repository's root, through make test, test-affected, test-virtual, test-required,
// test-integration or stress.
package main

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"runtime"
	"strings"
)

func main() {
	raceAll := flag.Bool("race", false, "in the integration tests, use the race detector for whole programs and adaptors too")
	timings := flag.Bool("timings", true, "end with the slowest tests and the time of each stage and phase")
	only := flag.String("only", "", `run only these packages, tests and make targets, as in "server:TestA,TestB lint-go"`)
	repeat := flag.String("repeat", "make", "the command that started this run; after a failure it is printed with ONLY")
	flag.Parse()
	phases, err := choosePlan(flag.Args(), *raceAll)
	if wanted := parseSubset(*only); err == nil && len(wanted) > 0 {
		phases, err = wanted.of(phases)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "testrun:", err)
		os.Exit(2)
	}
	if failed := run(os.Stdout, phases, runtime.GOMAXPROCS(0), *timings); len(failed) > 0 {
		fmt.Printf("\nTo repeat only what failed:\n  %s ONLY='%s'\n", *repeat, failed)
		os.Exit(1)
	}
}

func choosePlan(args []string, raceAll bool) ([]phase, error) {
	tiers, err := parseTiers(tiersText)
	if err != nil {
		return nil, err
	}
	// The tiers that decide whether a change lands must not draw new cases for property tests.
	if len(args) > 0 && (args[0] == "fast" || args[0] == "required") {
		if err := os.Setenv("RAPID_SEED", "1"); err != nil {
			return nil, err
		}
	}
	switch {
	case len(args) > 0 && args[0] == "integration":
		return (&plan{tiers: tiers, selected: selectStages(args[1:]), raceAll: raceAll}).integration()
	case len(args) > 0 && args[0] == "required":
		for _, setting := range requiredEnv {
			name, value, _ := strings.Cut(setting, "=")
			if err := os.Setenv(name, value); err != nil {
				return nil, err
			}
		}
		return (&plan{tiers: tiers, selected: selectStages(args[1:]), required: true}).integration()
	case len(args) >= 3 && args[0] == "stress":
		return stressPlan(args[1], args[2], args[3:])
	case len(args) == 2 && args[0] == "affected":
		return affectedPlan(tiers, args[1])
	case len(args) != 1:
	case args[0] == "fast":
		return fastPlan(tiers)
	case args[0] == "virtual":
		return virtualPlan()
	}
	return nil, errors.New("usage: testrun [FLAGS] fast|virtual|affected COMMIT|required [STAGE...]|integration [STAGE...]|stress COMMIT COUNT [FOLDER...]")
}
