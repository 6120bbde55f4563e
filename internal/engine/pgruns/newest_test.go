//go:build integration

package pgruns_test

import (
	"testing"

	"holdfast/internal/testkit/pgtest"
)

func TestCoreOnTheNewestPostgreSQL(t *testing.T) {
	pgtest.RepeatOnNewest(t,
		"TestScriptSuitsMigrationTools",
		"TestAClientReplacesOnlyUnusableSQL",
		"TestTokensRiseAfterTheDataIsSetBack",
		"TestRestartsKeepHolders",
		"TestTokensRiseThroughACrash",
		"TestTokensRiseThroughAFailoverThatLosesGrants",
		"TestASynchronousFailoverLosesNoGrant",
		"TestRunsOutlastTheRewriteOfATable",
		"TestLateRenewalKeepsItsLockWhileItCommits",
		"TestOnlyAPlainReleaseSkipsTheSync",
		"TestAReadRoleCanUseTheViewsOnAStandby",
	)
}
