package pglock_test

import (
	"errors"
	"strings"
	"testing"

	"holdfast"
	"holdfast/engine/pglock"
)

// With db=prod, the locks were kept in the role's default database.
func TestConnectRefusesAMistypedDatabase(t *testing.T) {
	t.Setenv("PGDATABASE", "")
	t.Setenv("PGSERVICE", "")
	for keyword, want := range map[string]error{"db": holdfast.ErrInvalid, "dbname": holdfast.ErrUnavailable} {
		_, err := pglock.Connect(t.Context(), "host="+t.TempDir()+" user=app "+keyword+"=prod", nil)
		if !errors.Is(err, want) || strings.Contains(err.Error(), "names no database") != (keyword == "db") {
			t.Errorf("%s: got %v, want %v", keyword, err, want)
		}
	}
}
