package main

import (
	"path"
	"slices"
)

// Checks inside SQLite, which is translated from C, and inside Go's cryptographic primitives
// are slow and cover none of our code.
var raceFlags = []string{
	"-race",
	"-gcflags=modernc.org/...=-N -l -dwarf=false -d=checkptr=0",
	"-gcflags=modernc.org/sqlite/lib=-N -l -dwarf=false -race=false",
	"-gcflags=crypto/internal/fips140/...=-dwarf=false -race=false",
}

// These end a package in which a test hangs, and print its goroutines.
const (
	requiredTimeout = "-timeout=20m"
	fullTimeout     = "-timeout=60m"
)

// A build is one way to compile the tests of a module.
type build struct {
	dir   string
	flags []string
}

// compile fills the build cache for the packages' tests, without linking or running them.
func (b build) compile(packages []testPackage) command {
	args := slices.Concat([]string{"go", "-C", b.dir, "list", "-export", "-test", "-deps", "-f", "{{/* no output */}}"}, b.flags)
	for _, p := range packages {
		args = append(args, p.path)
	}
	return command{id: "compile", name: b.label("compile the tests of " + path.Join(module, b.dir)), stage: compileStage, args: args}
}

// test runs the named tests of a package. The flags come last, and so override others.
func (b build) test(p testPackage, tests []string, flags ...string) command {
	// make check runs vet's analyzers.
	args := slices.Concat([]string{"go", "-C", b.dir, "test", "-json", "-vet=off"}, b.flags)
	if !slices.Equal(tests, p.tests) {
		args = append(args, "-run="+anyOf(tests))
	}
	if p.runsPrograms {
		args = append(args, "-count=1")
	}
	args = append(args, flags...)
	return command{id: folderOf(p.path), name: b.label(p.path), stage: stageOf(p.path), args: append(args, p.path), isGoTest: true, tests: tests}
}

// splitTests is like test, but with the race detector it runs the tests in virtual time
// apart from the others, on one processor. In Go 1.26, the timers of a synctest bubble share
// one context of the detector, which crashes if two threads fire them at once.
func (b build) splitTests(p testPackage, tests []string, flags ...string) (commands []command) {
	if !b.hasRace() {
		return []command{b.test(p, tests, flags...)}
	}
	realTime := without(tests, p.virtual)
	if virtual := without(tests, realTime); len(virtual) > 0 {
		c := b.test(p, virtual, append(slices.Clone(flags), "-cpu=1")...)
		c.name += " in virtual time"
		commands = append(commands, c)
	}
	if len(realTime) > 0 {
		commands = append(commands, b.test(p, realTime, flags...))
	}
	return commands
}

func (b build) hasRace() bool { return slices.Contains(b.flags, "-race") }

func (b build) label(name string) string {
	if b.hasRace() {
		return name + " (race)"
	}
	return name
}

func makeTarget(stage, name string) command {
	args := []string{"make", "--no-print-directory", name}
	return command{id: name, name: "make " + name, stage: stage, args: args, prepares: stage == installStage || stage == compileStage}
}

// linkHoldfast puts the executable into the build cache, where package testbin finds it.
var linkHoldfast = command{id: "compile", name: "link holdfast", stage: compileStage, args: []string{"go", "run", "-exec", "true", "./cmd/holdfast"}}
