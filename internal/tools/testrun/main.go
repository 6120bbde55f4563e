// Command testrun runs the repository's tests in phases, and reports where the time went.
// Compilers, checks and the simulator come first, because a stall cannot fail them. Tests
// that use the real clock follow, and only work of the lowest priority runs beside them.
// No test is ever retried.
//
// Run it from the repository's root, through make test, test-virtual or test-integration.
package main

import (
	"flag"
	"fmt"
	"os"
)

func main() {
	raceAll := flag.Bool("race", false, "in the integration tests, use the race detector for whole programs and adaptors too")
	flag.Parse()
	plan := map[string]func() ([]phase, error){
		"fast":        fastPlan,
		"virtual":     virtualPlan,
		"integration": func() ([]phase, error) { return integrationPlan(*raceAll, flag.Args()[1:]) },
	}[flag.Arg(0)]
	if plan == nil || flag.NArg() > 1 && flag.Arg(0) != "integration" {
		fmt.Fprintln(os.Stderr, "usage: testrun [-race] fast|virtual|integration [STAGE...]")
		os.Exit(2)
	}
	phases, err := plan()
	if err != nil {
		fmt.Fprintln(os.Stderr, "testrun:", err)
		os.Exit(1)
	}
	if !run(os.Stdout, phases) {
		os.Exit(1)
	}
}
