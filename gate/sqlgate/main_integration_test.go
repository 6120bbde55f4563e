//go:build integration

package sqlgate_test

import (
	"os"
	"strings"
	"testing"

	"holdfast/internal/testkit/mariatest"
	"holdfast/internal/testkit/pgtest"
)

func TestMain(m *testing.M) {
	runIfChild(func(database, do, token string) error {
		if strings.HasPrefix(database, "postgres://") || strings.HasPrefix(database, "root@") {
			return childOnServer(database, do, token)
		}
		return child(database, do, token)
	})
	os.Exit(mariatest.Main(func() int { return pgtest.Main(m) }))
}
