//go:build integration

package pgruns_test

import (
	"testing"

	"holdfast/internal/testkit/pgtest"
)

func TestCoreOnTheNewestPostgreSQL(t *testing.T) {
	pgtest.RepeatOnNewest(t,
		"TestScriptSuitsMigrationTools",
		"TestAClientReplacesOnlyUnsafeSQL",
		"TestTokensRiseAfterTheDataIsSetBack",
		"TestRestartsKeepHoldersAndTheTimeline",
		"TestRunsOutlastTheRewriteOfATable",
		"TestLateRenewalKeepsItsLockWhileItCommits",
		"TestTermsApplyToOneCall",
	)
}
