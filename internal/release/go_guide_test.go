//go:build integration

package release

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"holdfast/internal/testkit/pgtest"
	"holdfast/internal/testkit/testbin"
	"holdfast/internal/testkit/testutil"
)

func TestMain(m *testing.M) { os.Exit(pgtest.Main(m)) }

// runGoGuide runs the Go guide's whole program and its test in the module app, on a server and then
// on PostgreSQL. The command resolve updates the module's requirements.
func runGoGuide(t *testing.T, app, binary, resolve string) {
	save := func(marker string) {
		source := pageBlock(t, "docs/clients/go.md", marker)
		name, _, _ := strings.Cut(strings.TrimPrefix(source, "// "), "\n")
		testutil.Check(t, os.WriteFile(filepath.Join(app, name), []byte(source), 0o600))
	}
	save("// main.go")
	save("// main_test.go")
	for _, engine := range []struct{ locker, setting string }{
		{"cluster.DialEnv(ctx, &", "HOLDFAST_SERVER=" + serve(t, binary)},
		{"pglock.Connect", "DATABASE_URL=" + pgtest.Shared(t).Database(t)},
	} {
		save(engine.locker)
		sh(t, app, resolve+"; go build -o app .; rm -rf invoice.txt .invoice.txt.holdfast")
		contains(t, sh(t, app, `env "$1" ./app; cat invoice.txt`, engine.setting), "holding token", "sending the invoices\nbilling ran\ninvoice 4711")
		// The day, and so the key, can change between two runs, but not twice.
		contains(t, sh(t, app, `env "$1" ./app; env "$1" ./app`, engine.setting), "billing skipped: the key has already succeeded")
	}
	contains(t, sh(t, app, "go test -v ."), "--- PASS: TestBillingIsRetriedUntilItSucceeds")
}

// TestInstallFromGitURL also runs the guide, but compiles all of Holdfast for it.
func TestGoGuideInANewModule(t *testing.T) {
	app := t.TempDir()
	sh(t, app, `go mod init myapp; go work init . "$1"`, testutil.Must(filepath.Abs(root))(t))
	runGoGuide(t, app, testbin.Holdfast(t), "true")
}
