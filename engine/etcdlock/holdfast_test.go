//go:build integration

package etcdlock

import (
	"os"
	"testing"

	"holdfast/internal/harness/proc"
	"holdfast/internal/testkit/etcdtest"
)

// onHoldfast is set in the environment to run this package's tests on Holdfast.
const onHoldfast = "ETCDLOCK_TEST_ON_HOLDFAST"

func startCluster(dir string, flags ...string) (*etcdtest.Cluster, error) {
	if os.Getenv(onHoldfast) != "" {
		return etcdtest.StartHoldfast(dir)
	}
	return etcdtest.Start(dir, flags...)
}

// TestSuiteOnHoldfast runs the tests again on Holdfast's etcd port, except for those
// that administer etcd's users or its quota, or start etcd themselves.
func TestSuiteOnHoldfast(t *testing.T) {
	t.Parallel()
	const etcdOnly = "KeepalivesAndWaitsDoNotLogIn|WaitAfterTheTokenExpired|Rights|DeniedForAMoment|OutOfSpace|" +
		"ReplacedLeaderRenewsNothing"
	suite := proc.Program{
		Args: []string{os.Args[0], "-test.timeout=20m", "-test.skip=^Test(SuiteOnHoldfast|" + etcdOnly + ")$"},
		Env:  []string{onHoldfast + "=1", "HOLDFAST_SOAK=" + os.Getenv("HOLDFAST_SOAK")},
	}
	if err := suite.Run(); err != nil {
		t.Fatal(err)
	}
}
