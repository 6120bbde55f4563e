//go:build integration

package sourcecheck

import (
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/tools/go/packages"
)

// TestOtherPlatforms type-checks the CLI and the libraries for macOS and Windows. It
// works from source, which takes seconds where compiling takes minutes.
func TestOtherPlatforms(t *testing.T) {
	dir, err := filepath.Abs(root)
	if err != nil {
		t.Fatal(err)
	}
	for goos, goarch := range map[string]string{"darwin": "arm64", "windows": "amd64"} {
		loaded, err := packages.Load(&packages.Config{
			Mode: packages.NeedName | packages.NeedImports | packages.NeedDeps | packages.NeedTypes | packages.NeedSyntax,
			Dir:  dir,
			Env:  append(os.Environ(), "GOOS="+goos, "GOARCH="+goarch, "CGO_ENABLED=0"),
			ParseFile: func(fset *token.FileSet, name string, src []byte) (*ast.File, error) {
				file, err := parser.ParseFile(fset, name, src, parser.SkipObjectResolution)
				if err == nil && !strings.HasPrefix(name, dir+"/") {
					dropBodies(file)
				}
				return file, err
			},
		}, "./cmd/holdfast", "./elect", "./idempotency", "./engine/...", "./gate/...gate")
		if err != nil {
			t.Fatal(err)
		}
		checked := 0
		for p := range packages.Postorder(loaded) {
			ours := strings.HasPrefix(p.PkgPath+"/", "holdfast/")
			if ours && len(p.Syntax) > 0 {
				checked++
			}
			for _, e := range p.Errors {
				if ours || e.Kind != packages.TypeError { // without bodies, dependencies have unused imports
					t.Errorf("%s: %v", goos, e)
				}
			}
		}
		if checked < 50 {
			t.Errorf("%s: only %d packages were checked", goos, checked)
		}
	}
}

func dropBodies(file *ast.File) {
	for _, decl := range file.Decls {
		if fn, ok := decl.(*ast.FuncDecl); ok {
			fn.Body = nil
		}
	}
}
