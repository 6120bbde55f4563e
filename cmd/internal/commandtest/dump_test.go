//go:build integration

package commandtest

import (
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
)

// newDbmateShop has an empty database that keeps its own lock, and a project in dir.
func newDbmateShop(t *testing.T, dir string) *shop {
	s := newShop(t)
	s.exec("DROP TABLE item")
	s.withoutServer()
	platform := runtime.GOOS + "-" + strings.Replace(runtime.GOARCH, "amd64", "x64", 1)
	programs, err := filepath.Abs("testdata/dbmate/node_modules/@dbmate/" + platform + "/bin")
	check(t, err)
	s.setenv("PATH="+strings.Join([]string{filepath.Dir(binary), programs, os.Getenv("PATH")}, ":"),
		"DBMATE_MIGRATIONS_DIR="+dir, "DBMATE_SCHEMA_FILE="+filepath.Join(dir, "schema.sql"))
	return s
}

// dbmate's own dump has Holdfast's schema, which run has already created when the dump is loaded.
func TestPageKeepsHoldfastOutOfASchemaDump(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	const migration = "-- migrate:up\nCREATE TABLE invoice (id int);\n-- migrate:down\n"
	check(t, os.WriteFile(filepath.Join(dir, "1_invoice.sql"), []byte(migration), 0o600))
	source := newDbmateShop(t, dir)
	source.start("../../../../tools/dev/web/install", "dbmate").expect(0)
	source.fenced("dbmate migrate").expect(0)
	newDbmateShop(t, dir).fenced("dbmate load").expect(2, "already exists")

	recipe := pageBlock(t, "docs/guides/pipelines.md", "dbmate dump")
	source.sh(recipe).expect(0)
	source.sh(`! grep holdfast "$DBMATE_SCHEMA_FILE"`).expect(0)
	target := newDbmateShop(t, dir)
	target.fenced("dbmate load").expect(0)
	target.want("SELECT count(*) FROM invoice, schema_migrations", "0")
	target.want("SELECT version FROM schema_migrations", "1")

	const guard = `holdfast gate sql install --dsn "$DATABASE_URL" --table invoice --lock "$NAME"`
	source.sh(guard + "\n" + recipe).expect(0)
	target = newDbmateShop(t, dir)
	target.fenced("dbmate load").expect(0)
	target.sh(guard).expect(0)
	target.sh(psql+"-c 'INSERT INTO invoice VALUES (1)'").expect(1, "holdfast")
	target.fenced(psql + "-c 'INSERT INTO invoice VALUES (1)'").expect(0)
}
