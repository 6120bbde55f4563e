//go:build integration

package pglock_test

import (
	"testing"

	"holdfast/internal/testkit/pgtest"
)

func TestCoreOnTheNewestPostgreSQL(t *testing.T) {
	pgtest.RepeatOnNewest(t,
		"TestFenced",
		"TestTenCallersShareThreePermits",
		"TestAWritersReleaseAdmitsAllReaders",
		"TestRefusalsOfPermits",
		"TestEachKeyRunsOnce",
		"TestFailover",
		"TestTwoRestores",
		"TestRights",
		"TestNotificationWakesAWaiter",
		"TestEveryChangeCommitsDurably",
	)
}
