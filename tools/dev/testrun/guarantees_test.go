package main

import (
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// A tierIndex says for the name of each Go and Python test whether the required tier runs it, at
// least in part. A name that several packages use counts only if all of those tests are required.
type tierIndex map[string]bool

func (x tierIndex) add(name string, required bool) {
	earlier, known := x[name]
	x[name] = required && (earlier || !known)
}

func (x tierIndex) addGo(t *testing.T, all tiers, dir string) {
	sources, _ := filepath.Glob(filepath.Join(root, dir, "*_test.go")) // the pattern is valid
	var pkg testPackage
	err := pkg.findTests("", sources)
	tests := pkg.tests
	if err != nil {
		t.Fatal(err)
	}
	required, err := all.requiredTests(testPackage{path: path.Join(module, dir), tests: tests})
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range tests {
		x.add(name, slices.ContainsFunc(required, func(r string) bool { return strings.HasPrefix(r+"/", name+"/") }))
		x.add(name+"/*", slices.Contains(required, name))
	}
	for _, row := range without(required, tests) {
		x.add(row, true)
	}
}

// isRequired also takes a row of a test, which counts if the tier has that row or all of them.
func (x tierIndex) isRequired(name string) bool { return x[name] || x[topLevel(name)+"/*"] }

var (
	pythonTest = regexp.MustCompile(`(?m)^((?:@.*\n(?:[ )].*\n)*)*)(?:async )?def (test_\w+)`)
	// These mark a test, or all values of one of its parameters.
	pythonFull = regexp.MustCompile(`@pytest\.mark\.full|",\s+in_full_tier\(`)
)

func (x tierIndex) addPython(source string) {
	wholeFile := strings.Contains(source, "pytestmark = pytest.mark.full")
	for _, m := range pythonTest.FindAllStringSubmatch(source, -1) {
		x.add(m[2], !wholeFile && !pythonFull.MatchString(m[1]))
	}
}

func indexTests(t *testing.T) tierIndex {
	x, all := tierIndex{}, readTiers(t)
	err := fs.WalkDir(os.DirFS(root), ".", func(name string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case d.IsDir() && slices.Contains([]string{".git", ".venv", "bin", "dist", "node_modules", "target", "testdata"}, d.Name()):
			return fs.SkipDir
		case d.IsDir():
			x.addGo(t, all, name)
		case path.Dir(name) == "clients/python/tests" && path.Ext(name) == ".py":
			source, err := os.ReadFile(filepath.Join(root, name))
			x.addPython(string(source))
			return err
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return x
}

var testName = regexp.MustCompile("`((?:Test|test_)[\\w/.-]+)")

// uncovered returns the guarantees of a page that name no required test. Each is a row of a table,
// or another line that names tests.
func (x tierIndex) uncovered(page string) (lines []string) {
	for line := range strings.Lines(page) {
		names := testName.FindAllStringSubmatch(line, -1)
		isRow := strings.HasPrefix(line, "| ") && !strings.HasPrefix(line, "| Guarantee |")
		if (isRow || len(names) > 0) && !slices.ContainsFunc(names, func(m []string) bool { return x.isRequired(m[1]) }) {
			lines = append(lines, strings.TrimSpace(line))
		}
	}
	return lines
}

func TestEachGuaranteeHasARequiredTest(t *testing.T) {
	page, err := os.ReadFile(root + "/internal/testkit/guarantees.md")
	if err != nil || !testName.Match(page) {
		t.Fatalf("the page names no test (%v)", err)
	}
	for _, line := range indexTests(t).uncovered(string(page)) {
		if !strings.HasPrefix(line, "| Patroni ") { // only the full tier installs it
			t.Errorf("the required tier has no test of this guarantee: %s", line)
		}
	}
}

func TestUncoveredGuaranteesAreFound(t *testing.T) {
	x := tierIndex{"TestRequired": true, "TestFull": false, "TestRequired/*": true, "TestRows/first": true}
	x.add("TestTwice", false)
	x.add("TestTwice", true)
	x.addPython(`
@pytest.mark.full
@pytest.mark.parametrize(
    "a", [1]
)
def test_marked(a): ...

@pytest.mark.parametrize("a", in_full_tier(1, 2))
def test_all_rows(a): ...

@pytest.mark.parametrize("a", [1, *in_full_tier(2)])
def test_one_row(a): ...

async def test_plain(): ...
`)
	for tests, covered := range map[string]bool{
		"`TestRequired`": true, "`TestFull`, `TestRequired`": true, "`test_one_row`": true, "`test_plain`": true,
		"`TestRequired/any`": true, "`TestRows/first`": true, "`TestRows/second`": false,
		"`TestFull`": false, "`TestGone`": false, "`TestTwice`": false, "`test_marked`": false, "`test_all_rows`": false, "none": false,
	} {
		if got := x.uncovered("| Guarantee | Test |\n|---|---|\n| A rule | " + tests + " |\n"); (len(got) == 0) != covered {
			t.Errorf("%s: uncovered are %q", tests, got)
		}
	}
}
