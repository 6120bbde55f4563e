//go:build integration

package etcdlock

import (
	"testing"
	"time"

	"holdfast/internal/testkit/drivertest"
)

// timing leaves room for a busy machine, on which all members run too. The least
// TTL that etcd has with its defaults is 2 s.
var timing = drivertest.Timing{TTL: 3 * time.Second, Slack: 3 * time.Second}

func TestFenced(t *testing.T) {
	t.Parallel()
	drivertest.Fenced(t, timing, func(testing.TB) drivertest.World { return shared })
}

func TestEfficiency(t *testing.T) {
	t.Parallel()
	drivertest.Efficiency(t, timing, func(testing.TB) drivertest.BasicWorld { return plainWorld{shared} })
}

var claims = drivertest.Claims{
	Engine: "etcdlock", RunsOn: "etcd (tested: 3.5.13, 3.7.5)", Queue: true, FreeTTLs: 1, FreePlus: 2 * time.Second,
	Failover: "locks are kept; dead holders' leases restart",
	Probes:   5,
}

func TestCapabilities(t *testing.T) {
	t.Parallel()
	drivertest.Capabilities(t, timing, claims, func(testing.TB) drivertest.Line { return shared.line })
}

// TestCasebookC61_Outages: what ends when a leader dies is a stream, not a lease.
func TestCasebookC61_Outages(t *testing.T) {
	t.Parallel()
	drivertest.Outages(t, drivertest.Timing{TTL: 2 * time.Second, Slack: 3 * time.Second}, claims, newWorld(t))
}
