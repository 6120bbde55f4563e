package main

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

const root = "../../.."

func readTiers(t *testing.T) tiers {
	all, err := parseTiers(tiersText)
	if err != nil {
		t.Fatal(err)
	}
	return all
}

func TestRequiredTests(t *testing.T) {
	all, err := parseTiers("# a comment\nfull a\nfull-tests b TestSlow\nrows b TestMatrix/one\nfull-tests c TestGone\n")
	if err != nil {
		t.Fatal(err)
	}
	tests := []string{"TestNew", "TestSlow", "TestMatrix"}
	for path, want := range map[string][]string{
		"holdfast/a/below": nil,
		"holdfast/ab":      tests,
		"holdfast/b":       {"TestNew", "TestMatrix/one"},
	} {
		if got, err := all.requiredTests(testPackage{path: path, tests: tests}); err != nil || !slices.Equal(got, want) {
			t.Errorf("%s: got %q and %v, want %q", path, got, err, want)
		}
	}
	if _, err := all.requiredTests(testPackage{path: "holdfast/c", tests: tests}); err == nil {
		t.Error("a test that does not exist was accepted")
	}
	if _, err := parseTiers("ful a\n"); err == nil {
		t.Error("an unknown entry was accepted")
	}
}

func TestTiersNameExistingFolders(t *testing.T) {
	all := readTiers(t)
	folders := slices.Concat(all.fast, all.race, all.noRace, all.full)
	for _, byPackage := range []map[string][]string{all.fullTests, all.rows} {
		for path := range byPackage {
			folders = append(folders, path[len(module):])
		}
	}
	for _, folder := range folders {
		if _, err := os.Stat(filepath.Join(root, folder)); err != nil {
			t.Error(err)
		}
	}
}

func TestPlantedBugsHaveRequiredTests(t *testing.T) {
	all, found := readTiers(t), 0
	files, _ := filepath.Glob(root + "/internal/testkit/planted/table/*.txt") // the pattern is valid
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		for _, m := range regexp.MustCompile(`(?m)^test +(\S+) +(\S+)`).FindAllStringSubmatch(string(text), -1) {
			found++
			dir := filepath.Join(root, m[1])
			sources, _ := filepath.Glob(dir + "/*_test.go")
			pkg := testPackage{path: module + "/" + m[1]}
			if err = pkg.findTests("", sources); err != nil {
				t.Fatal(err)
			}
			includes := func(test string) bool { return strings.HasPrefix(m[2]+"/", test+"/") }
			if required, err := all.requiredTests(pkg); !slices.ContainsFunc(required, includes) {
				t.Errorf("the required tier lacks some or all of %s in %s (%v)", m[2], m[1], err)
			}
		}
	}
	if found == 0 {
		t.Error("the table of planted bugs names no test")
	}
}
