// Lint looks at packages as go vet does and as staticcheck does, in one pass: either
// alone would read all libraries for itself. Its flags are those of staticcheck.
package main

import (
	"os"
	"slices"

	"golang.org/x/tools/go/analysis"
	"golang.org/x/tools/go/analysis/suite/vet"
	"honnef.co/go/tools/lintcmd"
	"honnef.co/go/tools/simple"
	"honnef.co/go/tools/staticcheck"
	"honnef.co/go/tools/stylecheck"
	"honnef.co/go/tools/unused"
)

// laterThanGo reports whether x/tools has an analyzer that go vet of Go 1.27 lacks.
func laterThanGo(a *analysis.Analyzer) bool { return a.Name == "scannererr" || a.Name == "sqlrowserr" }

func main() {
	cmd := lintcmd.NewCommand("lint")
	cmd.ParseFlags(os.Args[1:])
	cmd.AddBareAnalyzers(slices.DeleteFunc(vet.Suite, laterThanGo)...)
	cmd.AddAnalyzers(simple.Analyzers...)
	cmd.AddAnalyzers(staticcheck.Analyzers...)
	cmd.AddAnalyzers(stylecheck.Analyzers...)
	cmd.AddAnalyzers(unused.Analyzer)
	cmd.Run()
}
