//go:build integration

package idempotency_test

import (
	"os"
	"testing"

	_ "github.com/jackc/pgx/v5/stdlib" // the driver "pgx"

	"holdfast/internal/testkit/pgtest"
)

func TestMain(m *testing.M) { os.Exit(pgtest.Main(m)) }

func init() {
	backends["PostgreSQL"] = func(t *testing.T) (string, string) { return "pgx", pgtest.Shared(t).Database(t) }
}
