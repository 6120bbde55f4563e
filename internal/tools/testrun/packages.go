package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
)

const module = "holdfast"

// testPackage is a package that has tests.
type testPackage struct {
	path    string   // the import path
	tests   []string // the names of its top-level tests
	virtual []string // those that use virtual time
	// runsPrograms means that its tests can start other programs, whose changes Go's test
	// cache would not notice.
	runsPrograms bool
}

// listed is a package as go list describes it.
type listed struct {
	ImportPath, Dir           string
	Imports, Deps             []string
	TestGoFiles, XTestGoFiles []string
	DepOnly                   bool
}

// listPackages returns the packages with tests of the module in dir.
func listPackages(dir, tags string) ([]testPackage, error) {
	cmd := exec.Command("go", "-C", dir, "list", "-tags="+tags, "-test", "-deps", "-json=ImportPath,Dir,Imports,Deps,TestGoFiles,XTestGoFiles,DepOnly", "./...")
	cmd.Stderr = os.Stderr
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("list the packages of %s: %w", dir, err)
	}
	all := map[string]listed{}
	for d := json.NewDecoder(bytes.NewReader(out)); d.More(); {
		var p listed
		if err := d.Decode(&p); err != nil {
			return nil, fmt.Errorf("list the packages of %s: %w", dir, err)
		}
		all[p.ImportPath] = p
	}
	var packages []testPackage
	for path, p := range all {
		binary, hasTests := all[path+".test"]
		if !hasTests || p.DepOnly {
			continue
		}
		t := testPackage{path: path, runsPrograms: slices.ContainsFunc(binary.Deps, func(dep string) bool {
			return strings.HasPrefix(dep, module) && slices.Contains(all[dep].Imports, "os/exec")
		})}
		if t.tests, t.virtual, err = findTests(p.Dir, slices.Concat(p.TestGoFiles, p.XTestGoFiles)); err != nil {
			return nil, err
		}
		packages = append(packages, t)
	}
	slices.SortFunc(packages, func(a, b testPackage) int { return strings.Compare(a.path, b.path) })
	return packages, nil
}
