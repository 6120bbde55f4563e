package main

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

// findTests notes the top-level tests in a package's files, those of them that enter virtual
// time, directly or through a function in these files, and how they run in parallel.
func (p *testPackage) findTests(dir string, files []string) error {
	calls := map[string][]string{}
	for _, file := range files {
		f, err := parser.ParseFile(token.NewFileSet(), filepath.Join(dir, file), nil, parser.SkipObjectResolution)
		if err != nil {
			return err
		}
		if slices.Contains(callees(f), "Parallel") {
			p.parallel = true
		}
		p.width = max(p.width, declaredWidth(f))
		for _, d := range f.Decls {
			if fn, ok := d.(*ast.FuncDecl); ok {
				calls[fn.Name.Name] = append(calls[fn.Name.Name], callees(fn)...)
				if fn.Recv == nil && isTest(fn.Name.Name) {
					p.tests = append(p.tests, fn.Name.Name)
				}
			}
		}
	}
	for _, name := range p.tests {
		if entersVirtualTime(name, calls, map[string]bool{}) {
			p.virtual = append(p.virtual, name)
		}
	}
	return nil
}

// declaredWidth returns the argument of a file's call of testutil.RunInParallel, or 0.
func declaredWidth(f *ast.File) (width int) {
	for n := range ast.Preorder(f) {
		call, isCall := n.(*ast.CallExpr)
		if isCall && types.ExprString(call.Fun) == "testutil.RunInParallel" {
			width, _ = strconv.Atoi(types.ExprString(call.Args[0])) // a test demands a number
		}
	}
	return width
}

func isTest(name string) bool {
	return name != "TestMain" && slices.ContainsFunc([]string{"Test", "Example", "Fuzz"}, func(p string) bool { return strings.HasPrefix(name, p) })
}

// callees returns the names that a file or function calls. A call of x.f gives both "x.f" and "f".
func callees(code ast.Node) (names []string) {
	ast.Inspect(code, func(n ast.Node) bool {
		call, ok := n.(*ast.CallExpr)
		if !ok {
			return true
		}
		switch f := call.Fun.(type) {
		case *ast.Ident:
			names = append(names, f.Name)
		case *ast.SelectorExpr:
			names = append(names, f.Sel.Name)
			if x, ok := f.X.(*ast.Ident); ok {
				names = append(names, x.Name+"."+f.Sel.Name)
			}
		}
		return true
	})
	return names
}

func entersVirtualTime(name string, calls map[string][]string, seen map[string]bool) bool {
	if name == "virtual.Test" || name == "virtual.Run" || name == "synctest.Test" {
		return true
	}
	if seen[name] {
		return false
	}
	seen[name] = true
	return slices.ContainsFunc(calls[name], func(callee string) bool { return entersVirtualTime(callee, calls, seen) })
}
