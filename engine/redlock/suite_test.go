//go:build integration

package redlock_test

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
	Engine: "redlock", RunsOn: "five independent Redis servers", FreeTTLs: 1, FreePlus: 100 * time.Millisecond,
	Failover: "locks are kept if a majority survives and none restarts empty",
}

func TestEfficiency(t *testing.T) {
	t.Parallel()
	w, _ := majoritytest.Start(t, 5)
	drivertest.Efficiency(t, majoritytest.Timing, func(testing.TB) drivertest.BasicWorld { return w })
}

func TestCapabilities(t *testing.T) {
	t.Parallel()
	w, _ := majoritytest.Start(t, 5)
	drivertest.Capabilities(t, majoritytest.Timing, claims, func(testing.TB) drivertest.Line { return w.Proxied })
}

// members promises that a hold survives the death of one server.
type members struct{ *majoritytest.Fragile }

func (m members) StopOne(testing.TB) { m.Stop(1) }

func TestOutages(t *testing.T) {
	t.Parallel()
	drivertest.EfficiencyOutages(t, majoritytest.Timing, claims, members{majoritytest.StartFragile(t, 5)})
}
