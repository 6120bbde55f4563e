package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path"
	"slices"
	"strings"
)

const module = "holdfast"

// folderOf returns the folder of one of the repository's packages, in any of its modules.
func folderOf(importPath string) string {
	return path.Join(".", strings.TrimPrefix(importPath, module))
}

// testPackage is a package that has tests.
type testPackage struct {
	path    string   // the import path
	tests   []string // the names of its top-level tests
	virtual []string // those that use virtual time
	// runsPrograms means that its tests can start other programs, whose changes Go's test
	// cache would not notice.
	runsPrograms bool
	// parallel means that some of its tests may run at the same time.
	parallel bool
	// width is how many of its tests run at once, if it says so with testutil.RunInParallel. Otherwise it is 0.
	width int
}

// listed is a package as go list describes it.
type listed struct {
	ImportPath, Dir, Name     string
	Imports, Deps, EmbedFiles []string
	TestImports, XTestImports []string
	TestGoFiles, XTestGoFiles []string
	DepOnly                   bool
}

const listedFields = "ImportPath,Dir,Name,Imports,Deps,EmbedFiles,TestImports,XTestImports,TestGoFiles,XTestGoFiles,DepOnly"

// listModules returns the folders of the repository's modules.
func listModules() (dirs []string, err error) {
	files, err := git("ls-files", "-z", "--cached", "--others", "--exclude-standard", "--", "go.mod", "*/go.mod", ":!*/testdata/*")
	for _, file := range splitNames(files) {
		dirs = append(dirs, path.Dir(file))
	}
	return dirs, err
}

// listPackages returns the packages with tests of the module in dir.
func listPackages(dir, tags string) ([]testPackage, error) {
	all, err := goList(dir, tags)
	if err != nil {
		return nil, err
	}
	return withTests(all)
}

// goList returns the packages of the module in dir, their test programs and their dependencies, by import path.
func goList(dir, tags string) (map[string]listed, error) {
	cmd := exec.Command("go", "-C", dir, "list", "-tags="+tags, "-test", "-deps", "-json="+listedFields, "./...")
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
	return all, nil
}

func withTests(all map[string]listed) (packages []testPackage, err error) {
	for path, p := range all {
		binary, hasTests := all[path+".test"]
		if !hasTests || p.DepOnly {
			continue
		}
		t := testPackage{path: path, runsPrograms: slices.ContainsFunc(binary.Deps, func(dep string) bool {
			return strings.HasPrefix(dep, module) && slices.Contains(all[dep].Imports, "os/exec")
		})}
		if err := t.findTests(p.Dir, slices.Concat(p.TestGoFiles, p.XTestGoFiles)); err != nil {
			return nil, err
		}
		if slices.Contains(binary.Deps, module+"/internal/testkit/drivertest") { // it runs an engine's cases in parallel
			t.parallel = true
		}
		packages = append(packages, t)
	}
	slices.SortFunc(packages, func(a, b testPackage) int { return strings.Compare(a.path, b.path) })
	return packages, nil
}
