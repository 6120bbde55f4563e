//go:build integration

package sqlgate_test

import (
	"testing"

	"holdfast/internal/testkit/pgtest"
)

func TestCoreOnTheNewestPostgreSQL(t *testing.T) {
	pgtest.RepeatOnNewest(t,
		"TestPostgres",
		"TestGuardedTable",
		"TestGuardedTableChecksTheCommit",
		"TestGuardedRows",
		"TestGuardJudgesAsFence",
		"TestCasebookC47_CheckAndWriteAtEveryIsolationLevel",
		"TestOneInstallFencesAnyLock",
		"TestJoinLeaveAndEvict",
		"TestSuccessorWritesTheRowsOfItsPredecessor",
		"TestGuardedTableForANormalRole",
	)
}
