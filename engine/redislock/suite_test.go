//go:build integration

package redislock_test

import (
	"testing"
	"time"

	"holdfast/engine/internal/majoritytest"
	"holdfast/internal/testkit/drivertest"
	"holdfast/internal/testkit/testutil"
)

func TestMain(m *testing.M) {
	testutil.RunInParallel(12) // the tests mostly wait for leases to expire
	majoritytest.Main(m)
}

var claims = drivertest.Claims{
	Engine: "redislock", RunsOn: "Redis (tested: 7.0, 8.8) or Valkey (9.1), also in cluster mode", FreeTTLs: 1, FreePlus: 100 * time.Millisecond,
	Failover: "two holders are possible if the replica lags or the server restarts empty",
}

func TestEfficiency(t *testing.T) {
	t.Parallel()
	w, _ := majoritytest.Start(t, 1)
	drivertest.Efficiency(t, majoritytest.Timing, func(testing.TB) drivertest.BasicWorld { return w })
}

func TestCapabilities(t *testing.T) {
	t.Parallel()
	w, _ := majoritytest.Start(t, 1)
	drivertest.Capabilities(t, majoritytest.Timing, claims, func(testing.TB) drivertest.Line { return w.Proxied })
}

func TestOutages(t *testing.T) {
	t.Parallel()
	drivertest.EfficiencyOutages(t, majoritytest.Timing, claims, majoritytest.StartFragile(t, 1))
}
