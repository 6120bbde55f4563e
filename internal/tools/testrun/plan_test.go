package main

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// A test that a plan leaves out by mistake fails nowhere.
func TestEachPlanRunsItsTests(t *testing.T) {
	b, _ := sampleModule(t)
	t.Chdir(b.dir)
	all := tiers{fast: group{"."}, fullTests: map[string][]string{module: {"TestExits"}}}
	for name, c := range map[string]struct {
		plan plan
		want []string // the -run flags; without one, every test runs
	}{
		// The untagged tests are left to make test, unless the plan adds the race detector.
		"required": {plan{tiers: all, required: true}, []string{"-run=^TestCrashes$"}},
		"required, with the race detector": {
			plan{tiers: tiers{fast: all.fast, race: group{"."}, fullTests: all.fullTests}, required: true},
			[]string{"-run=^TestPasses$|^TestSkips$|^TestFails$|^TestCrashes$"},
		},
		"required, as an exception to the race detector": {
			plan{tiers: tiers{fast: all.fast, race: group{"."}, noRace: group{"."}, fullTests: all.fullTests}, required: true},
			[]string{"-run=^TestCrashes$"},
		},
		"a stage of the required tier": {plan{tiers: all, required: true, selected: selection{"other"}}, []string{"-run=^TestCrashes$"}},
		"full":                         {plan{tiers: all}, nil},
		"one stage":                    {plan{tiers: all, selected: selection{"other"}}, nil},
	} {
		if err := c.plan.addMainModule(); err != nil || len(c.plan.realTime) != 1 {
			t.Fatalf("%s: got %v and %v, want one job", name, c.plan.realTime, err)
		}
		if args := c.plan.realTime[0][0].args; slices.Contains(args, "-timeout=20m") != c.plan.required {
			t.Errorf("%s: the wrong timeout in %q", name, args)
		}
		got := slices.DeleteFunc(c.plan.realTime[0][0].args, func(arg string) bool { return !strings.HasPrefix(arg, "-run=") })
		if !slices.Equal(got, c.want) {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

func TestRequiredTierRunsEveryPartOfMakeCheck(t *testing.T) {
	makefile, err := os.ReadFile(root + "/Makefile")
	if err != nil {
		t.Fatal(err)
	}
	p := plan{required: true}
	p.addMakeTargets()
	var commands job
	for _, phase := range p.phases() {
		commands = slices.Concat(commands, slices.Concat(phase.jobs...), phase.background)
	}
	parts := regexp.MustCompile(`(?m)^check: (.+) ##`).FindSubmatch(makefile)[1]
	for part := range strings.FieldsSeq(string(parts)) {
		if !slices.ContainsFunc(commands, func(c command) bool { return c.name == "make "+part }) {
			t.Errorf("the plan lacks make %s", part)
		}
	}
}
