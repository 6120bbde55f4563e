package compat

import (
	"archive/zip"
	"bytes"
	_ "embed"
	"flag"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

var record = flag.String("record", "", "write the testdata of this release; only for the script record")

const root = "../.."

// A release is a released commit.
type release string

//go:embed releases.txt
var releasesText string

// releases lists them from the oldest to the newest.
var releases = parseReleases(releasesText)

func parseReleases(text string) (all []release) {
	for line := range strings.Lines(text) {
		if words := strings.Fields(line); len(words) > 0 && words[0] != "#" {
			all = append(all, release(words[0]))
		}
	}
	return all
}

func lastRelease() release { return releases[len(releases)-1] }

func inRequiredTier() bool { return os.Getenv("HOLDFAST_TEST_TIER") == "required" }

// withKeys is the first release with cluster versions 4 and 5, the etcd API, the access
// policy and guards for groups of rows.
const withKeys release = "e099a7b"

// withClients is the first release with the Python and TypeScript packages, cluster
// version 6 and the rotation of certificate authorities.
const withClients release = "2db5e9a"

// withJobs is the first release with the Java libraries, cluster version 7 and handle files.
const withJobs release = "377cdad"

// withMySQL is the first release with the MySQL gate, cluster version 8 and PostgreSQL's
// fenced blocks without a guard.
const withMySQL release = "2d2ddea"

// withSchedules is the first release with cluster version 9, joins and pruning floors.
const withSchedules release = "0409935"

// withEngineRuns is the first release with cluster version 10, the PostgreSQL engine's runs and
// the relay for MySQL.
const withEngineRuns release = "0a285e96"

// withEngineJobs is the first release with the PostgreSQL engine's tables for jobs.
const withEngineJobs release = "1663d4ea"

// withRevisions is the first release whose engine and gates record the revision of their SQL.
const withRevisions release = "309e8e5d"

// withEngineRevision2 is the first release whose engine deletes a maximum hold with its grant.
const withEngineRevision2 release = "73811f15"

// withPermits is the first release with cluster version 12, and with permits and readers on the PostgreSQL engine.
const withPermits release = "b2808135"

// lastOldEngine is the last release whose PostgreSQL engine needs the migration that locks its clients out.
const lastOldEngine release = "b2808135"

// lastFullRecord is the last release that has a fixture of every format.
const lastFullRecord release = "974a51a5"

// newFormats names, for each later release, the fixture tests of the formats that are new in it.
var newFormats = map[release][]string{
	"005628b4": {"TestFixturePglockJobs"}, // the engine's revision 3
	"beb20e7f": {"TestFixturePglockJobs"}, // revision 4
	"7575598a": { // cluster version 11, the engine's revision 5 and the SQL gates' revision 2
		"TestFixtureServer", "TestFixtureVersion8", "TestFixtureVersion10", "TestFixturePglockJobs",
		"TestFixturePostgresGates", "TestFixturePostgresGuards", "TestFixtureInstaller",
		"TestFixtureMariaDB", "TestFixtureMySQLGuards",
	},
	"b2808135": { // cluster version 12, the engine's revision 6 with its longer tokens, and the SQL gates' installers
		"TestFixtureServer", "TestFixtureVersion8", "TestFixtureVersion9", "TestFixtureVersion10", "TestFixtureVersion12",
		"TestFixturePglock", "TestFixturePglockJobs", "TestFixturePglockPermits",
		"TestFixturePostgresGuards", "TestFixtureInstaller", "TestFixtureMySQLGuards",
	},
}

// lacksFixture reports whether t is a fixture test for which the release has recorded no data.
func (r release) lacksFixture(t *testing.T) bool {
	test, _, _ := strings.Cut(t.Name(), "/")
	if !strings.HasPrefix(test, "TestFixture") || lastFullRecord.has(r) {
		return false
	}
	return !slices.Contains(newFormats[r], test)
}

// testedFrom returns r and the later releases to which the test applies.
func (r release) testedFrom(t *testing.T) []release {
	later := slices.Clone(releases[slices.Index(releases, r):])
	return slices.DeleteFunc(later, func(r release) bool { return r.lacksFixture(t) })
}

// eachRelease runs a subtest for every release.
func eachRelease(t *testing.T, test func(*testing.T, release)) { releases[0].andLater(t, test) }

// andLater runs a subtest for r and for every later release. A fixture test leaves out those
// that have not recorded its format.
func (r release) andLater(t *testing.T, test func(*testing.T, release)) {
	if *record != "" && !slices.Contains(releases, release(*record)) {
		t.Fatalf("add %s to releases.txt first", *record)
	}
	for _, r := range r.testedFrom(t) {
		if *record == "" || r.recording() {
			t.Run(string(r), func(t *testing.T) { test(t, r) })
		}
	}
}

// andLaterIfFull is andLater for a slow test. The required tier runs it only for r and the newest release.
func (r release) andLaterIfFull(t *testing.T, test func(*testing.T, release)) {
	if !inRequiredTier() {
		r.andLater(t, test)
		return
	}
	tested := r.testedFrom(t)
	for _, r := range []release{r, tested[len(tested)-1]} {
		t.Run(string(r), func(t *testing.T) { test(t, r) })
	}
}

// has reports whether r is the first release with a feature, or a later one.
func (r release) has(first release) bool {
	return slices.Index(releases, r) >= slices.Index(releases, first)
}

func (r release) recording() bool { return *record == string(r) }

func (r release) path(name string) string { return filepath.Join("testdata", string(r), name) }

var quiet = slog.New(slog.DiscardHandler)

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// must(f())(t) is the result of f, or fails the test.
func must[T any](v T, err error) func(testing.TB) T {
	return func(t testing.TB) T {
		t.Helper()
		check(t, err)
		return v
	}
}

// fixture returns a file that the release wrote. With -record, write produces it first.
func (r release) fixture(t *testing.T, name string, write func() []byte) []byte {
	t.Helper()
	path := r.path(name)
	if r.recording() {
		check(t, os.WriteFile(path, write(), 0o644))
	}
	return must(os.ReadFile(path))(t)
}

// withFixture returns r, or the earlier release whose file stands for a format that r has not changed.
func (r release) withFixture(name string) release {
	for !lastFullRecord.has(r) {
		if _, err := os.Stat(r.path(name)); err == nil {
			break
		}
		r = releases[slices.Index(releases, r)-1]
	}
	return r
}

// fixtureDir is fixture for a directory. It returns a temporary copy.
func (r release) fixtureDir(t *testing.T, name string, write func(dir string)) string {
	t.Helper()
	data := r.fixture(t, name+".zip", func() []byte {
		dir := t.TempDir()
		write(dir)
		var b bytes.Buffer
		w := zip.NewWriter(&b)
		check(t, w.AddFS(os.DirFS(dir)))
		check(t, w.Close())
		return b.Bytes()
	})
	dir := t.TempDir()
	check(t, os.CopyFS(dir, must(zip.NewReader(bytes.NewReader(data), int64(len(data))))(t)))
	return dir
}

func writeFiles(t *testing.T, dir string, files map[string]string) {
	for name, content := range files {
		check(t, os.WriteFile(filepath.Join(dir, name), []byte(content), 0o600))
	}
}

func readFile(t *testing.T, dir, name string) string {
	t.Helper()
	return string(must(os.ReadFile(filepath.Join(dir, name)))(t))
}
