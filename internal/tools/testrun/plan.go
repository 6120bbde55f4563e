package main

import (
	"cmp"
	"path/filepath"
	"slices"
	"strings"
)

// A group lists folders of the main module. Each stands for everything below it too.
type group []string

func (g group) index(importPath string) int {
	return slices.IndexFunc(g, func(dir string) bool { return strings.HasPrefix(importPath+"/", module+"/"+dir+"/") })
}

func (g group) has(importPath string) bool { return g.index(importPath) >= 0 }

var (
	// stateMachines have no clock and no concurrency.
	stateMachines = group{
		"internal/client/watchdog", "internal/node/keyspace", "internal/node/nodeloop",
		"server/backup", "server/core", "server/lease", "server/replica", "sim",
	}
	// stallProof packages need much processor time, and a stall cannot fail their tests.
	stallProof = slices.Concat(stateMachines, group{"internal/release", "server/internal/progresstest", "server/store"})
	// computeOnly packages have no deadline and barely use the disk, so they can run in the background.
	computeOnly = group{"server/core", "server/lease", "server/replica", "sim"}
	// The race detector makes a test about five times slower. It is left out for the state
	// machines, and by default for the tests that drive whole programs and for the adaptors.
	programs = group{
		"adaptor", "bench", "chaos", "clients", "cmd/holdfast", "cmd/internal/cli/prune", "cmd/internal/cli/remote", "deploy", "examples", "internal/compat",
		"internal/foreign", "internal/release", "lab", "server/internal/progresstest",
	}
	// make check runs these.
	checks = group{"internal/tidy", "internal/tools/sourcecheck"}
	// startFirst has the slowest packages, so that a phase does not end with one of them alone.
	startFirst = group{"cmd/holdfast", "internal/release", "clients", "internal/compat", "sim", "lab", "gate/sqlgate", "engine", "server"}
)

// Checks inside SQLite, which is translated from C, and inside Go's cryptographic primitives
// are slow and cover none of our code.
var raceFlags = []string{
	"-race",
	"-gcflags=modernc.org/...=-dwarf=false -d=checkptr=0",
	"-gcflags=modernc.org/sqlite/lib=-dwarf=false -race=false",
	"-gcflags=crypto/internal/fips140/...=-dwarf=false -race=false",
}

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
	return command{b.label("compile " + b.dir), args}
}

func (b build) test(p testPackage, flags ...string) command {
	// make check runs vet's analyzers.
	args := slices.Concat([]string{"go", "-C", b.dir, "test", "-json", "-vet=off", "-timeout=60m"}, b.flags, flags)
	if p.runsPrograms {
		args = append(args, "-count=1")
	}
	return command{b.label(p.path), append(args, p.path)}
}

func (b build) label(name string) string {
	if slices.Contains(b.flags, "-race") {
		return name + " (race)"
	}
	return name
}

func makeTarget(name string) command {
	return command{"make " + name, []string{"make", "--no-print-directory", name}}
}

// linkHoldfast puts the executable into the build cache, where package testbin finds it.
var linkHoldfast = command{"link holdfast", []string{"go", "run", "-exec", "true", "./cmd/holdfast"}}

// plan sorts work into phases.
type plan struct {
	selected             selection
	compile, background  job
	stallProof, realTime []job
}

func (p *plan) add(importPath string, commands ...command) {
	if stallProof.has(importPath) {
		p.stallProof = append(p.stallProof, commands)
	} else {
		p.realTime = append(p.realTime, commands)
	}
}

// phases returns the phases. Compilers run one after another, because two would compile
// the same packages; the given jobs run beside them.
func (p *plan) phases(besideCompilers ...job) []phase {
	return []phase{
		{name: "phase 1: compilation", jobs: append(besideCompilers, p.compile), required: true},
		{name: "phase 1: work that a stall cannot fail", jobs: p.stallProof},
		{name: "phase 2: tests in real time", jobs: p.realTime, background: p.background},
	}
}

func slowestFirst(packages []testPackage) []testPackage {
	rank := func(p testPackage) uint { return uint(startFirst.index(p.path)) } // -1 comes last
	slices.SortStableFunc(packages, func(a, b testPackage) int { return cmp.Compare(rank(a), rank(b)) })
	return packages
}

// fastPlan runs the tests of go test ./...
func fastPlan() ([]phase, error) {
	packages, err := listPackages(".", "")
	if err != nil {
		return nil, err
	}
	b := build{dir: "."}
	p := plan{compile: job{b.compile(packages), linkHoldfast}}
	for _, pkg := range slowestFirst(packages) {
		p.add(pkg.path, b.test(pkg))
	}
	return p.phases(), nil
}

// virtualPlan runs the tests that use virtual time, including those with the integration tag.
func virtualPlan() ([]phase, error) {
	packages, err := listPackages(".", "integration")
	if err != nil {
		return nil, err
	}
	packages = slices.DeleteFunc(packages, func(p testPackage) bool { return len(p.virtual) == 0 })
	b := build{".", []string{"-tags=integration"}}
	p := plan{compile: job{b.compile(packages)}}
	for _, pkg := range slowestFirst(packages) {
		p.stallProof = append(p.stallProof, job{b.test(pkg, "-run="+anyOf(pkg.virtual))})
	}
	return p.phases()[:2], nil
}

func anyOf(tests []string) string { return "^(" + strings.Join(tests, "|") + ")$" }

// integrationPlan runs the checks and tests of the selected stages. Without a selection it runs
// all, except what [fastPlan] runs in the same way.
func integrationPlan(raceAll bool, selected selection) ([]phase, error) {
	if err := selected.validate(); err != nil {
		return nil, err
	}
	p := plan{selected: selected}
	if selected.has("check") {
		p.stallProof = append(p.stallProof, job{makeTarget("check-without-go-lint")})
		p.background = job{makeTarget("lint-go")}
	}
	if selected.has("core") {
		p.stallProof = append(p.stallProof, job{makeTarget("test-simulator")})
	}
	if selected.has("other") {
		p.stallProof = append(p.stallProof, job{makeTarget("test-page")})
	}
	if selected.has("node") && !selected.has("conformance") { // otherwise see followers
		p.realTime = append(p.realTime, job{makeTarget("test-node")})
	}
	if selected.has("java") && !selected.has("spring") { // that stage tests all Java modules
		p.realTime = append(p.realTime, job{makeTarget("test-java-client")})
	}
	// The other modules come first, so that the phase does not end with the browser tests alone.
	if err := p.addOtherModules(raceAll); err != nil {
		return nil, err
	}
	if err := p.addMainModule(raceAll); err != nil {
		return nil, err
	}
	p.compile = append(p.compile, linkHoldfast, makeTarget("compile-test-programs"))
	if selected.has("cli") {
		p.compile = append(p.compile, build{".", []string{"-tags=integration,portable"}}.compile([]testPackage{{path: module + "/cmd/holdfast"}}))
	}
	return p.phases(job{makeTarget("deps")}), nil
}

func (p *plan) addMainModule(raceAll bool) error {
	fast, err := listPackages(".", "")
	if err != nil {
		return err
	}
	all, err := listPackages(".", "integration")
	if err != nil {
		return err
	}
	plain := build{".", []string{"-tags=integration"}}
	race := build{".", slices.Concat(plain.flags, raceFlags)}
	var plainPackages, racePackages []testPackage
	for _, pkg := range slowestFirst(all) {
		if checks.has(pkg.path) || !p.selected.hasPackage(pkg.path) {
			continue
		}
		skip := []string{"TestSurface.*", "TestReleasesBuild"} // make runs these in the first phase
		b, list := race, &racePackages
		if stateMachines.has(pkg.path) || programs.has(pkg.path) && !raceAll {
			var done []string
			if len(p.selected) == 0 { // a single stage cannot rely on make test
				done = testsOf(fast, pkg.path)
			}
			if slices.Equal(done, pkg.tests) {
				continue
			}
			b, list, skip = plain, &plainPackages, append(skip, done...)
		}
		*list = append(*list, pkg)
		if test := b.test(pkg, "-skip="+anyOf(skip)); computeOnly.has(pkg.path) {
			p.background = append(p.background, test)
		} else {
			p.add(pkg.path, append(job{test}, p.followers(pkg.path)...)...)
		}
	}
	p.compile = append(p.compile, plain.compile(plainPackages))
	if len(racePackages) > 0 {
		p.compile = append(p.compile, race.compile(racePackages))
	}
	return nil
}

// followers returns what runs after a package's tests, in the same job.
func (p *plan) followers(importPath string) job {
	switch {
	case importPath == module+"/clients/conformance" && p.selected.has("node"):
		return job{makeTarget("test-node")} // both write clients/node/dist
	case importPath == module+"/cmd/holdfast":
		return job{makeTarget("test-portable")}
	}
	return nil
}

func testsOf(packages []testPackage, importPath string) []string {
	if i := slices.IndexFunc(packages, func(p testPackage) bool { return p.path == importPath }); i >= 0 {
		return packages[i].tests
	}
	return nil
}

func (p *plan) addOtherModules(raceAll bool) error {
	adaptors, err := filepath.Glob("adaptor/*/go.mod")
	if err != nil {
		return err
	}
	for _, file := range append(adaptors, "internal/browsertest/go.mod", "internal/tools/go.mod") {
		if !p.selected.hasPackage(module + "/" + filepath.Dir(file)) {
			continue
		}
		// client-go has 716 packages, which compile faster without optimization.
		b := build{filepath.Dir(file), []string{"-tags=integration", "-gcflags=k8s.io/...=-N -l -dwarf=false"}}
		if raceAll {
			b.flags = append(b.flags, raceFlags...)
		}
		packages, err := listPackages(b.dir, "integration")
		if err != nil {
			return err
		}
		p.compile = append(p.compile, b.compile(packages))
		for _, pkg := range packages {
			if !checks.has(pkg.path) {
				p.add(pkg.path, b.test(pkg))
			}
		}
	}
	return nil
}
