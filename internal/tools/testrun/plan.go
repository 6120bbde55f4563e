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
	return slices.IndexFunc(g, func(dir string) bool {
		return dir == "." && importPath == module || strings.HasPrefix(importPath+"/", module+"/"+dir+"/")
	})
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
		"adaptor", "bench", "chaos", "clients", "cmd/holdfast", "cmd/internal/cli/prune", "cmd/internal/cli/remote", "cmd/internal/commandtest", "cmd/internal/operatortest",
		"deploy", "examples", "internal/compat",
		"internal/foreign", "internal/release", "lab", "server/internal/progresstest",
	}
	// make check runs these.
	checks = group{"internal/tidy", "internal/tools/sourcecheck"}
	// startFirst has the slowest packages, so that a phase does not end with one of them alone.
	startFirst = group{"cmd/holdfast", "cmd/internal/commandtest", "internal/release", "clients", "internal/compat", "sim", "lab", "gate/sqlgate", "engine", "server"}
)

// plan sorts work into phases.
type plan struct {
	tiers    tiers
	selected selection
	required bool // leave out what only the full tier has
	raceAll  bool

	compile, background  job
	stallProof, realTime []job
	// lastInBackground can use every processor, should the tests end first.
	lastInBackground job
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
		{name: "phase 2: tests in real time", jobs: p.realTime, background: slices.Concat(p.background, p.lastInBackground)},
	}
}

func slowestFirst(packages []testPackage) []testPackage {
	rank := func(p testPackage) uint { return uint(startFirst.index(p.path)) } // -1 comes last
	slices.SortStableFunc(packages, func(a, b testPackage) int { return cmp.Compare(rank(a), rank(b)) })
	return packages
}

// fastPackages returns the packages and tests of make test.
func fastPackages(t tiers) ([]testPackage, error) {
	packages, err := listPackages(".", "")
	return slices.DeleteFunc(packages, func(p testPackage) bool { return !t.fast.has(p.path) }), err
}

func fastPlan(t tiers) ([]phase, error) {
	packages, err := fastPackages(t)
	if err != nil {
		return nil, err
	}
	b := build{dir: "."}
	p := plan{compile: job{b.compile(packages)}}
	for _, pkg := range slowestFirst(packages) {
		p.add(pkg.path, b.test(pkg, pkg.tests, requiredTimeout))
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
		p.stallProof = append(p.stallProof, job{b.test(pkg, pkg.virtual, fullTimeout)})
	}
	return p.phases()[:2], nil
}

// integration runs the checks and tests of the selected stages. The required tier, and a run of
// all stages, leave out what [fastPlan] runs in the same way.
func (p *plan) integration() ([]phase, error) {
	if err := p.selected.validate(); err != nil {
		return nil, err
	}
	p.addMakeTargets()
	// The other modules come first, so that the phase does not end with the browser tests alone.
	if err := p.addOtherModules(); err != nil {
		return nil, err
	}
	if err := p.addMainModule(); err != nil {
		return nil, err
	}
	p.compile = append(p.compile, linkHoldfast, makeTarget(compileStage, "compile-test-programs"))
	if p.selected.has("cli") && !p.required {
		portable := build{".", []string{"-tags=integration,portable"}}
		p.compile = append(p.compile, portable.compile([]testPackage{{path: module + "/cmd/holdfast"}}))
	}
	deps := "deps"
	if p.required {
		deps = "required-deps"
	}
	return p.phases(job{makeTarget(installStage, deps)}), nil
}

func (p *plan) addMakeTargets() {
	if p.selected.has("check") {
		p.stallProof = append(p.stallProof, job{makeTarget("check", "check-sources")}, job{makeTarget("check", "compat")})
		p.background = job{makeTarget("check", "lint-java"), makeTarget("check", "lint-python")}
		p.lastInBackground = job{makeTarget("check", "lint-go")}
	}
	if p.selected.has("core") {
		p.stallProof = append(p.stallProof, job{makeTarget("core", "test-simulator")})
	}
	if p.selected.has("other") {
		p.stallProof = append(p.stallProof, job{makeTarget("other", "test-page")})
	}
	if p.selected.has("node") {
		p.realTime = append(p.realTime, job{makeTarget("node", "test-node")})
	}
	if p.selected.has("java") && !p.selected.has("spring") { // that stage tests all Java modules
		p.realTime = append(p.realTime, job{makeTarget("java", "test-java-client")})
	}
}

// testsToRun returns those of a package's tests that this plan runs.
func (p *plan) testsToRun(pkg testPackage) (tests []string, err error) {
	if checks.has(pkg.path) || !p.selected.hasPackage(pkg.path) {
		return nil, nil
	}
	tests = pkg.tests
	if p.required {
		tests, err = p.tiers.requiredTests(pkg)
	}
	return slices.DeleteFunc(slices.Clone(tests), runByMake), err
}

func (p *plan) timeout() string {
	if p.required {
		return requiredTimeout
	}
	return fullTimeout
}

func runByMake(test string) bool {
	return strings.HasPrefix(test, "TestSurface") || test == "TestReleasesBuild"
}

func (p *plan) usesRace(importPath string) bool {
	switch {
	case stateMachines.has(importPath):
		return false
	case programs.has(importPath):
		return p.raceAll
	}
	return !p.required || p.tiers.race.has(importPath) && !p.tiers.noRace.has(importPath)
}

func (p *plan) addMainModule() error {
	fast, err := fastPackages(p.tiers)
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
		tests, err := p.testsToRun(pkg)
		if err != nil {
			return err
		}
		b, list := plain, &plainPackages
		if p.usesRace(pkg.path) {
			b, list = race, &racePackages
		} else if len(p.selected) == 0 || p.required { // a stage of the full tier stands alone
			tests = without(tests, testsOf(fast, pkg.path))
		}
		if len(tests) == 0 {
			continue
		}
		*list = append(*list, pkg)
		p.addTests(b, pkg, tests)
	}
	p.addCompilation(plain, plainPackages)
	p.addCompilation(race, racePackages)
	return nil
}

func (p *plan) addTests(b build, pkg testPackage, tests []string) {
	commands := b.splitTests(pkg, tests, p.timeout())
	if computeOnly.has(pkg.path) {
		p.background = append(p.background, commands...)
		return
	}
	last := len(commands) - 1
	for _, c := range commands[:last] {
		p.add(pkg.path, c)
	}
	p.add(pkg.path, append(job{commands[last]}, p.followers(pkg.path)...)...)
}

func (p *plan) addCompilation(b build, packages []testPackage) {
	if len(packages) > 0 {
		p.compile = append(p.compile, b.compile(packages))
	}
}

// followers returns what runs after a package's tests, in the same job.
func (p *plan) followers(importPath string) job {
	if importPath == module+"/cmd/holdfast" && !p.required {
		return job{makeTarget("cli", "test-portable")}
	}
	return nil
}

func testsOf(packages []testPackage, importPath string) []string {
	if i := slices.IndexFunc(packages, func(p testPackage) bool { return p.path == importPath }); i >= 0 {
		return packages[i].tests
	}
	return nil
}

func (p *plan) addOtherModules() error {
	adaptors, err := filepath.Glob("adaptor/*/go.mod")
	if err != nil {
		return err
	}
	examples, err := filepath.Glob("examples/*/go.mod")
	if err != nil {
		return err
	}
	for _, file := range append(slices.Concat(adaptors, examples), "internal/browsertest/go.mod", "internal/frameworktest/go.mod", "internal/tools/go.mod") {
		b := build{filepath.Dir(file), []string{"-tags=integration"}}
		if path := module + "/" + b.dir; !p.selected.hasPackage(path) || p.required && p.tiers.full.has(path) {
			continue
		}
		if p.raceAll {
			b.flags = append(b.flags, raceFlags...)
		}
		packages, err := listPackages(b.dir, "integration")
		if err != nil {
			return err
		}
		var tested []testPackage
		for _, pkg := range packages {
			tests, err := p.testsToRun(pkg)
			if err != nil {
				return err
			}
			if len(tests) > 0 {
				tested = append(tested, pkg)
				p.addTests(b, pkg, tests)
			}
		}
		p.addCompilation(b, tested)
	}
	return nil
}
