package main

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

func TestJobsStartWhenTheyHaveASlotAndWhatTheyNeed(t *testing.T) {
	jobs := []job{
		{{name: "needy", needs: []string{"library", "what no job provides"}}},
		{{name: "doomed", needs: []string{"tool"}, serial: true}},
		{{name: "serial1", serial: true}}, {{name: "parallel1"}}, {{name: "parallel2"}}, {{name: "serial2", serial: true}},
		inBackground(command{name: "build", provides: "library"}),
		inBackground(command{name: "install", provides: "tool"}),
		inBackground(command{name: "lint"}),
	}
	q, running := newQueues(jobs, 2), map[string]job{}
	for _, step := range []struct{ ends, starts string }{
		{"", "serial1 parallel1 serial2 build install"},
		{"install", "lint"}, // it fails
		{"build", ""},
		{"serial1", ""},
		{"serial2", "needy"},
		{"parallel1", "parallel2"},
		{"needy", ""},
	} {
		if step.ends != "" {
			q.finish(running[step.ends], step.ends != "install")
		}
		var started []string
		for j := q.next(); j != nil; j = q.next() {
			running[j[0].name] = j
			started = append(started, j[0].name)
		}
		if got := strings.Join(started, " "); got != step.starts {
			t.Fatalf("after %q, %q started, want %q", step.ends, got, step.starts)
		}
	}
}

func TestPackagesThatShareACommandKeepTheirOwnResults(t *testing.T) {
	b, _ := sampleModule(t)
	for name, body := range map[string]string{"good": "", "bad": `t.Error("the cause")`, "broken": "undefined()", "parallel": "t.Parallel()"} {
		text := `package a; import "testing"; func TestSame(t *testing.T) { ` + body + ` }`
		if err := os.Mkdir(filepath.Join(b.dir, name), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(b.dir, name, "a_test.go"), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	packages, err := listPackages(b.dir, "")
	if err != nil {
		t.Fatal(err)
	}
	var jobs []job
	for _, p := range packages[1:] {
		jobs = append(jobs, job{b.test(p, p.tests)})
	}
	var out strings.Builder
	if failed := run(&out, []phase{{jobs: jobs}}, 2, false).String(); failed != "bad:TestSame broken" {
		t.Errorf("%q failed", failed)
	}
	for _, want := range []string{"CPU  holdfast/bad, holdfast/broken, holdfast/good\n", "CPU  holdfast/parallel\n", "the cause", "undefined", "\n2 Go tests"} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("the output lacks %q:\n%s", want, &out)
		}
	}
}

// A shared command has the flags of its first package, which would select the others' tests too.
func TestSharedCommandsKeepTheirFlagsAndTheirOneSlot(t *testing.T) {
	test := func(path string, tests ...string) job {
		return job{build{dir: "."}.test(testPackage{path: path, tests: []string{"TestA", "TestB"}}, tests)}
	}
	var got []string
	for _, j := range shareCommands([]job{test("a", "TestA"), test("b", "TestB"), test("c", "TestA")}) {
		_, flags, _ := strings.Cut(strings.Join(j[0].commandLine(2), " "), "-run=")
		got = append(got, flags)
	}
	if want := []string{"^TestA$ c a -p=1 -parallel=1", "^TestB$ b -parallel=1"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

// Packages raised their own -parallel, so over forty tests ran at once in a queue with four slots.
func TestAPackagesOwnParallelismTakesSlots(t *testing.T) {
	wide := func(name string, width int) job { return job{{name: name, pkg: name, width: width}} }
	jobs := []job{{{name: "plain"}}, wide("five", 5), {{name: "serial", serial: true}}, wide("eight", 8), wide("many", 32)}
	q, running := newQueues(widestFirst(jobs), 2), map[string]job{}
	for _, step := range []struct{ ends, starts string }{
		{"", "many"}, {"many", "eight serial"}, {"serial", ""}, {"eight", "plain five"},
	} {
		if step.ends != "" {
			q.finish(running[step.ends], true)
		}
		var started []string
		for j := q.next(); j != nil; j = q.next() {
			running[j[0].name] = j
			started = append(started, j[0].name)
		}
		if got := strings.Join(started, " "); got != step.starts {
			t.Fatalf("after %q, %q started, want %q", step.ends, got, step.starts)
		}
	}
	if args := running["many"][0].commandLine(2); !slices.Contains(args, "-parallel=32") {
		t.Errorf("the package runs with %q", args)
	}
}

// The Go files of the Python and Java suites declare a width, but never call t.Parallel.
func TestAWidthCountsWithoutParallelTests(t *testing.T) {
	c := build{dir: "."}.test(testPackage{path: "suite", width: 8}, nil)
	if args := c.commandLine(2); !slices.Contains(args, "-parallel=8") {
		t.Errorf("the package runs with %q", args)
	}
	if got := newQueues([]job{{c}}, 2).slots(job{c}); got < c.slotsForWidth() {
		t.Errorf("the package takes %d slots, want at least %d", got, c.slotsForWidth())
	}
}

func TestTheRunnerKnowsEachPackagesParallelism(t *testing.T) {
	t.Chdir(root)
	overrides, err := git("grep", "-l", "-E", `test\.parallel|RunInParallel\([^0-9]`, "--", "*.go", ":!tools/dev/testrun")
	// The first file only reads the flag.
	if overrides != "clients/python/pytest_test.go\ninternal/testkit/testutil/testutil.go\n" {
		t.Errorf("call testutil.RunInParallel with a number, instead of setting the flag (%v):\n%s", err, overrides)
	}
	var p testPackage
	if err := p.findTests("clients/conformance", []string{"main_test.go"}); err != nil || p.width < 2 {
		t.Errorf("the conformance suite has the width %d: %v", p.width, err)
	}
}
