package door_test

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"modernc.org/sqlite"

	"holdfast/gate/door"
)

// basicDriver is a SQLite driver with no optional interfaces. It calls a function
// before each statement.
type basicDriver struct {
	path   string
	before func(query string)
}

func (basicDriver) Driver() driver.Driver { return &sqlite.Driver{} }

func (d basicDriver) Connect(context.Context) (driver.Conn, error) {
	conn, err := d.Driver().Open(d.path)
	return basicConn{conn, d.before}, err
}

type basicConn struct {
	driver.Conn
	before func(query string)
}

func (c basicConn) Prepare(query string) (driver.Stmt, error) {
	c.before(query)
	return c.Conn.Prepare(query)
}

// With such a driver, database/sql closes the connection of a canceled
// transaction. That would release the file's lock while doors still admit requests.
func TestCanceledCallKeepsTheFileLock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		path := filepath.Join(t.TempDir(), "marks.db")
		db := sql.OpenDB(basicDriver{path, func(query string) {
			if strings.HasPrefix(query, "SELECT active") {
				cancel()
				for range 1000 { // lets database/sql notice
					runtime.Gosched()
				}
			}
		}})
		defer db.Close()
		m, err := door.SQLiteMarks(t.Context(), db)
		if err != nil {
			t.Fatal(err)
		}
		defer m.Close(t.Context())
		_, _ = door.New(ctx, door.Config{Lock: "prices", Marks: m, MaxRequest: time.Second}) // either result is right
		synctest.Wait()
		if second, err := open(t, path); !errors.Is(err, door.ErrCannotFence) {
			t.Fatalf("a second process opened the marks: %v, %v", second != nil, err)
		}
		mustEnter(t, newDoor(t, door.Config{Marks: m, MaxRequest: time.Second}), 1).Leave()
	})
}

// On macOS, a commit survives a power failure only with fullfsync.
func TestMarksAreSyncedToTheMedium(t *testing.T) {
	var queries []string
	db := sql.OpenDB(basicDriver{filepath.Join(t.TempDir(), "marks.db"), func(query string) { queries = append(queries, query) }})
	defer db.Close()
	m, err := door.SQLiteMarks(t.Context(), db)
	if err != nil {
		t.Fatal(err)
	}
	before, _, wrote := strings.Cut(strings.Join(queries, "\n"), "CREATE TABLE")
	if !wrote || !strings.Contains(before, "synchronous = FULL") || !strings.Contains(before, "fullfsync = ON") {
		t.Errorf("before its first write, the connection ran:\n%s", before)
	}
	if err := m.Close(t.Context()); err != nil {
		t.Error(err)
	}
}
