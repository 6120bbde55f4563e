//go:build integration

package mariatest_test

import (
	"database/sql"
	"os"
	"strings"
	"testing"

	"holdfast/internal/testkit/mariatest"
	"holdfast/internal/testkit/testutil"
)

func TestMain(m *testing.M) { os.Exit(mariatest.Main(m.Run)) }

func open(t *testing.T, dsn string) *sql.DB { return testutil.OpenDB(t, "mysql", dsn) }

func query(t *testing.T, db *sql.DB, text string) (answer string) {
	t.Helper()
	if err := db.QueryRow(text).Scan(&answer); err != nil {
		t.Fatalf("%s: %v", text, err)
	}
	return answer
}

// The server answers on both ways, keeps what was committed over a crash, and
// gives each test a database of its own.
func TestServer(t *testing.T) {
	t.Run("MariaDB", func(t *testing.T) { testServer(t, mariatest.Shared(t), true) })
	t.Run("MySQL", func(t *testing.T) { testServer(t, mariatest.SharedMySQL(t), false) })
}

func testServer(t *testing.T, s *mariatest.Server, isMariaDB bool) {
	first, second := open(t, s.Database(t)), open(t, s.Database(t))
	if version := query(t, first, `SELECT version()`); strings.Contains(version, "MariaDB") != isMariaDB {
		t.Errorf("the server's version is %s", version)
	}
	name := query(t, first, `SELECT database()`)
	if other := query(t, second, `SELECT database()`); other == name {
		t.Errorf("two tests share the database %s", name)
	}
	for _, text := range []string{`CREATE TABLE kept (v text)`, `INSERT INTO kept VALUES ('still here')`} {
		if _, err := first.Exec(text); err != nil {
			t.Fatal(err)
		}
	}
	if err := s.End(); err != nil {
		t.Fatal(err)
	}
	if err := s.Run(); err != nil {
		t.Fatal(err)
	}
	if got := query(t, open(t, s.TCP(name)), `SELECT v FROM kept`); got != "still here" {
		t.Errorf("after a crash the table says %q", got)
	}
}

// A setting that the server does not know is an error, with its log.
func TestBadOption(t *testing.T) {
	s, err := mariatest.Start("--no-such-setting")
	if err == nil {
		s.Stop()
		t.Fatal("a server with an unknown setting was started")
	}
	if !strings.Contains(err.Error(), "no-such-setting") {
		t.Errorf("the error is %v; want the server's words", err)
	}
}
