// Command testrun runs the repository's tests in phases, and reports where the time went.
// Compilers, checks and the simulator come first, because a stall cannot fail them. Tests
// that use the real clock follow, and only work of the lowest priority runs beside them.
// No test is ever retried. The variable GOMAXPROCS limits how many cores the run uses.
//
// Run it from the repository's root, through make test, test-virtual, test-required, test-integration or stress.
package main

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"runtime"
)

func main() {
	raceAll := flag.Bool("race", false, "in the integration tests, use the race detector for whole programs and adaptors too")
	timings := flag.Bool("timings", true, "end with the slowest tests and the time of each stage and phase")
	flag.Parse()
	phases, err := choosePlan(flag.Args(), *raceAll)
	if err != nil {
		fmt.Fprintln(os.Stderr, "testrun:", err)
		os.Exit(2)
	}
	if !run(os.Stdout, phases, runtime.GOMAXPROCS(0), *timings) {
		os.Exit(1)
	}
}

func choosePlan(args []string, raceAll bool) ([]phase, error) {
	tiers, err := parseTiers(tiersText)
	if err != nil {
		return nil, err
	}
	switch {
	case len(args) > 0 && args[0] == "integration":
		return (&plan{tiers: tiers, selected: args[1:], raceAll: raceAll}).integration()
	case len(args) > 0 && args[0] == "required":
		// The variable reaches the tests that have their own rows or test runner.
		if err := os.Setenv("HOLDFAST_TEST_TIER", "required"); err != nil {
			return nil, err
		}
		return (&plan{tiers: tiers, selected: args[1:], required: true}).integration()
	case len(args) >= 3 && args[0] == "stress":
		return stressPlan(args[1], args[2], args[3:])
	case len(args) != 1:
	case args[0] == "fast":
		return fastPlan(tiers)
	case args[0] == "virtual":
		return virtualPlan()
	}
	return nil, errors.New("usage: testrun [-race] [-timings=false] fast|virtual|required [STAGE...]|integration [STAGE...]|stress COMMIT COUNT [FOLDER...]")
}
