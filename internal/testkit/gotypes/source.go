package gotypes

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"os"
	"os/exec"
	"path/filepath"
)

// sourcePackage is a package as go list describes it.
type sourcePackage struct {
	ImportPath, Dir string
	GoFiles         []string
	ImportMap       map[string]string // for vendored packages
	DepOnly         bool
}

type importerFunc func(path string) (*types.Package, error)

func (f importerFunc) Import(path string) (*types.Package, error) { return f(path) }

// LoadSource is [Load] without the compiler. It checks only declarations, and so is much faster
// if the packages' dependencies are not in the build cache.
func LoadSource(dir string, patterns ...string) (map[string]*types.Package, error) {
	cmd := exec.Command("go", append([]string{"list", "-deps", "-json=ImportPath,Dir,GoFiles,ImportMap,DepOnly"}, patterns...)...)
	var stderr bytes.Buffer
	cmd.Dir, cmd.Stderr, cmd.Env = dir, &stderr, append(os.Environ(), "CGO_ENABLED=0")
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("%v: %w\n%s", cmd, err, &stderr)
	}
	positions := token.NewFileSet()
	all, named := map[string]*types.Package{"unsafe": types.Unsafe}, map[string]*types.Package{}
	// go list prints each package after its dependencies.
	for d := json.NewDecoder(bytes.NewReader(out)); d.More(); {
		var p sourcePackage
		if err := d.Decode(&p); err != nil {
			return nil, err
		}
		if p.ImportPath == "unsafe" {
			continue
		}
		if all[p.ImportPath], err = p.check(positions, all); err != nil {
			return nil, err
		}
		if !p.DepOnly {
			named[p.ImportPath] = all[p.ImportPath]
		}
	}
	return named, nil
}

func (p sourcePackage) check(positions *token.FileSet, known map[string]*types.Package) (*types.Package, error) {
	var files []*ast.File
	for _, name := range p.GoFiles {
		file, err := parser.ParseFile(positions, filepath.Join(p.Dir, name), nil, parser.SkipObjectResolution)
		if err != nil {
			return nil, err
		}
		files = append(files, file)
	}
	config := types.Config{IgnoreFuncBodies: true, Importer: importerFunc(func(path string) (*types.Package, error) {
		return known[cmp.Or(p.ImportMap[path], path)], nil
	})}
	return config.Check(p.ImportPath, positions, files, nil)
}
