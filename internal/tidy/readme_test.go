//go:build integration

package tidy

import (
	"go/ast"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"holdfast/internal/testkit/exampletest"
)

var codeBlock = regexp.MustCompile("(?ms)^```(\\w+)\\n(.*?)^```$")

// TestGoGuideExamples checks that the Go code of the README and of docs/clients/go.md is the code
// that the folder examples tests. The guide's whole files begin
// with their names, and internal/release runs them.
func TestGoGuideExamples(t *testing.T) {
	tested := ""
	for _, name := range []string{"examples/guide_test.go", "examples/invoice/main.go"} {
		tested += strings.Join(strings.Fields(tracked(t, name)[name]), " ")
	}
	wholeFile := regexp.MustCompile(`\A// \w+\.go\n`)
	for _, page := range []string{"README.md", "docs/clients/go.md"} {
		shown := 0
		for _, m := range codeBlock.FindAllStringSubmatch(tracked(t, page)[page], -1) {
			if m[1] != "go" || wholeFile.MatchString(m[2]) {
				continue
			}
			shown++
			if !strings.Contains(tested, strings.Join(strings.Fields(m[2]), " ")) {
				t.Errorf("the code of %s is in no test or example:\n%s", page, m[2])
			}
		}
		if shown == 0 {
			t.Errorf("%s shows no Go code", page)
		}
	}
}

// TestNoGateExamples holds the Go code of docs/guides/no-gate.md to the examples that
// run.
func TestNoGateExamples(t *testing.T) {
	page, err := os.ReadFile(filepath.Join(root, "docs", "guides", "no-gate.md"))
	if err != nil {
		t.Fatal(err)
	}
	run := ""
	for _, name := range []string{"example_refill_test.go", "idempotency/example_test.go"} {
		example, err := os.ReadFile(filepath.Join(root, name))
		if err != nil {
			t.Fatal(err)
		}
		run += strings.Join(strings.Fields(string(example)), " ")
	}
	shown := 0
	for _, m := range codeBlock.FindAllStringSubmatch(string(page), -1) {
		if m[1] != "go" {
			continue
		}
		shown++
		if !strings.Contains(run, strings.Join(strings.Fields(m[2]), " ")) {
			t.Errorf("the page's Go code is in no example:\n%s", m[2])
		}
	}
	if shown != 3 {
		t.Errorf("the page shows %d blocks of Go: want 3", shown)
	}
}

// TestAdaptorExamples holds the Go code of docs/guides/adaptors.md to the adaptors'
// examples, which run, and checks that the page quotes the two programs whole.
func TestAdaptorExamples(t *testing.T) {
	page, err := os.ReadFile(filepath.Join(root, "docs", "guides", "adaptors.md"))
	if err != nil {
		t.Fatal(err)
	}
	run := ""
	adaptors := 0
	for _, s := range tree(t) {
		if within(s.dir(), "adaptor") && path.Base(s.path) == "example_test.go" {
			adaptors++
			run += strings.Join(strings.Fields(string(s.text)), " ")
		}
		if s.path == "examples/gocron/main.go" || s.path == "examples/goose/main.go" {
			run += strings.Join(strings.Fields(string(s.text)), " ")
			exampletest.CheckQuote(t, filepath.Join(root, "docs", "guides", "adaptors.md"), filepath.Join(root, s.path))
		}
	}
	shown := 0
	for _, m := range codeBlock.FindAllStringSubmatch(string(page), -1) {
		if m[1] != "go" {
			continue
		}
		shown++
		if !strings.Contains(run, strings.Join(strings.Fields(m[2]), " ")) {
			t.Errorf("the page's Go code is in no example:\n%s", m[2])
		}
	}
	if shown < adaptors {
		t.Errorf("the page shows %d blocks of Go for %d adaptors", shown, adaptors)
	}
}

var namedTest = regexp.MustCompile("`(Test[A-Za-z0-9_]+)`")

// TestNamedTestsExist checks that every test that a document names is there.
func TestNamedTestsExist(t *testing.T) {
	exist := map[string]bool{"TestCase": true, "TestService": true} // classes of Django and the TypeScript client
	for _, s := range tree(t) {
		for _, decl := range s.file.Decls {
			if f, ok := decl.(*ast.FuncDecl); ok {
				exist[f.Name.Name] = true
			}
		}
	}
	named := 0
	for page, text := range markdown(t) {
		for _, m := range namedTest.FindAllStringSubmatch(text, -1) {
			named++
			if !exist[m[1]] {
				t.Errorf("%s names %s, which does not exist", page, m[1])
			}
		}
	}
	if named < 20 {
		t.Errorf("the documents name only %d tests", named)
	}
}
