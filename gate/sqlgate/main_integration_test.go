//go:build integration

package sqlgate_test

import (
	"os"
	"strings"
	"testing"

	"holdfast/internal/testserver/mariatest"
	"holdfast/internal/testserver/pgtest"
)

func TestMain(m *testing.M) {
	runIfChild(func(database, do, token string) error {
		switch {
		case strings.HasPrefix(database, "postgres://"):
			return childOnPostgres(database, do, token)
		case strings.HasPrefix(database, "root@"):
			return childOnMariaDB(database, do, token)
		}
		return child(database, do, token)
	})
	os.Exit(mariatest.Main(func() int { return pgtest.Main(m) }))
}
