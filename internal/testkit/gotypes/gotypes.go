// Package gotypes loads the types of packages.
package gotypes

import (
	"bytes"
	"fmt"
	"go/importer"
	"go/token"
	"go/types"
	"io"
	"os"
	"os/exec"
	"strings"
)

// Load compiles packages in dir and returns them by import path. The arguments are the
// build flags and patterns of go list.
func Load(dir string, args ...string) (map[string]*types.Package, error) {
	cmd := exec.Command("go", append([]string{"list", "-export", "-f", "{{if .Export}}{{.ImportPath}} {{.Export}}{{end}}"}, args...)...)
	var stderr bytes.Buffer
	cmd.Dir, cmd.Stderr = dir, &stderr
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("%v: %w\n%s", cmd, err, &stderr)
	}
	files := map[string]string{}
	for line := range strings.Lines(string(out)) {
		path, file, _ := strings.Cut(strings.TrimSpace(line), " ")
		files[path] = file
	}
	compiled := importer.ForCompiler(token.NewFileSet(), "gc", func(path string) (io.ReadCloser, error) { return os.Open(files[path]) })
	packages := map[string]*types.Package{}
	for path := range files {
		if packages[path], err = compiled.Import(path); err != nil {
			return nil, err
		}
	}
	return packages, nil
}
