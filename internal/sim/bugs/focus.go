//go:build planted

package bugs

import (
	"time"

	"holdfast/internal/sim/spec"
	"holdfast/internal/state/core"
)

// setup returns the setup of a seed with the bug's focus.
func (b search) setup(seed uint64) spec.Setup {
	if b.batch {
		perWorld := uint64(1 + len(spec.StormSeeds(0)))
		world := 1 + seed/perWorld
		return spec.Draw(append([]uint64{world}, spec.StormSeeds(world)...)[seed%perWorld])
	}
	s := spec.Draw(seed)
	s.KeyClients = 0 // only the keyspace's bugs need them
	if b.focus != nil {
		b.focus(&s)
	}
	return s
}

// often adds these faults at a high rate.
func often(fs ...spec.Fault) func(*spec.Setup) {
	return func(s *spec.Setup) {
		for _, f := range fs {
			if spec.PerMessage(f) {
				s.Rates[f] = max(s.Rates[f], 20_000)
			} else {
				s.Rates[f] = max(s.Rates[f], 1800)
			}
		}
	}
}

// only is often, without any other fault.
func only(fs ...spec.Fault) func(*spec.Setup) {
	return func(s *spec.Setup) {
		s.Rates = spec.Rates{}
		often(fs...)(s)
	}
}

// keyWorkload makes most clients use the etcd keyspace.
func keyWorkload(s *spec.Setup) {
	s.Clients, s.KeyClients, s.Release = 2, 8, core.NewestVersion()
	s.TTL, s.Margin = 2*time.Second, 200*time.Millisecond
}

func confirms(s *spec.Setup) { s.Confirms = true }

// jobs makes clients run once-for keys and extend their sessions.
func jobs(s *spec.Setup) { s.Jobs, s.Release, s.Clients = true, core.NewestVersion(), 10 }

func multiServer(s *spec.Setup) {
	if s.Servers == 1 {
		s.Servers = 3
	}
}

func all(fs ...func(*spec.Setup)) func(*spec.Setup) {
	return func(s *spec.Setup) {
		for _, f := range fs {
			f(s)
		}
	}
}

// boundedSkew keeps the clocks within the clients' margin.
func boundedSkew(s *spec.Setup) { s.Skew, s.Rates[spec.Freeze] = min(s.Skew, 45_000), 0 }

// skewed makes the clocks differ by almost the whole margin.
func skewed(s *spec.Setup) { s.Skew, s.Rates[spec.Freeze] = 45_000, 0 }

// flaps changes leaders often, with ticks so short that each still makes progress.
func flaps(s *spec.Setup) {
	multiServer(s)
	s.TTL, s.Tick = 3*time.Second, 20*time.Millisecond
	s.Margin = s.TTL / 10
	s.Rates = spec.Rates{}
	often(spec.Flap, spec.Restart, spec.CutClient)(s)
	s.Rates[spec.Flap] = 3600
}

func snapshots(s *spec.Setup) { s.SnapshotEvery = 20 }

// leaseReads makes deposed leaders slow to notice.
func leaseReads(s *spec.Setup) {
	multiServer(s)
	s.TTL, s.Tick, s.Margin = time.Second, 100*time.Millisecond, 100*time.Millisecond
	only(spec.Flap, spec.Partition, spec.CutClient, spec.SlowLink)(s)
	s.Rates[spec.Flap], s.Rates[spec.Partition] = 3600, 3600
}

// stalls only pauses servers.
func stalls(s *spec.Setup) {
	s.TTL = 2 * time.Second
	s.Margin, s.Tick = s.TTL/10, 20*time.Millisecond
	s.Rates = spec.Rates{}
	s.Rates[spec.StopServer], s.Rates[spec.StopAll] = 300, 300
}

// manyLocks provides locks of each kind.
func manyLocks(s *spec.Setup) { s.Clients, s.Locks = 12, 12 }

// twoLimits provides semaphores whose clients disagree on the limit.
func twoLimits(s *spec.Setup) {
	s.Clients = 20
	s.Locks = 8
	s.Release = core.NewestVersion()
	s.TwoLimits = true
}

// impatient combines slow cancels with bursts of requests.
func impatient(s *spec.Setup) {
	only(spec.SlowLink, spec.Overload)(s)
	s.Rates[spec.SlowLink] = 7200
}

// lateAnswers delays responses and then cuts clients off.
func lateAnswers(s *spec.Setup) {
	boundedSkew(s)
	s.Servers, s.Clients, s.TTL = 1, 20, 3*time.Second // one server, so that Raft is not delayed
	s.Margin = s.TTL / 10
	only(spec.Delay, spec.CutClient, spec.StopClient)(s)
	s.Rates[spec.Delay], s.Rates[spec.CutClient], s.Rates[spec.StopClient] = 200_000, 7200, 7200
}

// silences combines slow commits with silent clients.
func silences(s *spec.Setup) {
	multiServer(s)
	boundedSkew(s)
	s.TTL, s.Clients = time.Second, 16
	s.Margin = s.TTL / 10
	only(spec.DiskSlow, spec.CutClient, spec.StopClient)(s)
	s.Rates[spec.CutClient], s.Rates[spec.StopClient] = 7200, 7200
}

// forgottenVotes crashes voters during elections.
func forgottenVotes(s *spec.Setup) {
	s.Servers = 3
	only(spec.Crash, spec.Flap, spec.Delay, spec.Partition)(s)
	s.Rates[spec.Crash], s.Rates[spec.Flap], s.Rates[spec.Delay] = 5400, 5400, 100_000
}

// manyRevokes revokes contended locks.
func manyRevokes(s *spec.Setup) {
	s.Clients, s.Locks = 16, 6
	only(spec.RevokeNow, spec.RevokeAsk)(s)
	s.Rates[spec.RevokeNow], s.Rates[spec.RevokeAsk] = 7200, 7200
}

// politeRevokes keeps polite revokes in flight for long, and pauses holders.
func politeRevokes(s *spec.Setup) {
	s.TTL, s.Tick, s.Clients, s.Locks = time.Second, 100*time.Millisecond, 12, 12
	s.Margin = s.TTL / 10
	boundedSkew(s)
	only(spec.RevokeAsk, spec.DiskSlow, spec.StopClient, spec.CutClient)(s)
	s.Rates[spec.RevokeAsk], s.Rates[spec.StopClient] = 10_000, 7200
}

// zombies pauses writers beyond their leases.
func zombies(s *spec.Setup) {
	s.Clients, s.Locks = 10, 2
	often(spec.HoldWrite, spec.StopInStep, spec.StopClient)(s)
}

// manyEnds ends sessions with many grants at the same time.
func manyEnds(s *spec.Setup) {
	multiServer(s)
	s.Clients, s.Locks, s.EntryCommands, s.EntryEnds = 30, 6, 1024, 2
	only(spec.Overload, spec.Restart, spec.Kill, spec.DiskSlow)(s)
	s.Rates[spec.Overload], s.Rates[spec.Restart] = 3600, 7200
}

// oldReleases mixes releases, with operator calls whose audit records the older one cannot apply.
func oldReleases(s *spec.Setup) {
	multiServer(s)
	s.Release = 1
	only(spec.Upgrade, spec.RevokeNow, spec.EndSession)(s)
}

// revivals pauses clients while their keepalives are in flight.
func revivals(s *spec.Setup) {
	boundedSkew(s)
	s.Servers, s.Clients, s.Locks, s.TTL = 1, 50, 20, time.Second
	s.Margin = s.TTL / 10
	only(spec.SlowLink, spec.StopClient)(s)
	s.Rates[spec.SlowLink], s.Rates[spec.StopClient] = 36_000, 14_400
}

// pastWrites keeps writes pending until the next holder arrives.
func pastWrites(s *spec.Setup) {
	s.Clients, s.Locks = 10, 2
	only(spec.HoldWrite, spec.RevokeNow)(s)
	s.Rates[spec.HoldWrite], s.Rates[spec.RevokeNow] = 7200, 7200
}

// smallVolumes makes volumes that fill before a regular snapshot is due.
func smallVolumes(s *spec.Setup) {
	s.Rates, s.SnapshotEvery = spec.Rates{spec.DiskFull: 600}, 100_000
}

// killedLeaders makes healthy clusters of three in which only processes die.
func killedLeaders(s *spec.Setup) {
	s.Servers, s.Clients, s.Tick, s.Rates = 3, 3, 100*time.Millisecond, spec.Rates{spec.Kill: 900}
}

// rareStutters seldom pauses two servers at once, because a leader yields only to steady members.
func rareStutters(s *spec.Setup) {
	s.Servers, s.Clients, s.KeyClients, s.Faulty = 3, 5, 0, 5*time.Minute
	s.Rates = spec.Rates{spec.Stutter: 150}
}

// lostKeepalives makes the leader suspect sessions whose clients are still starting jobs.
func lostKeepalives(s *spec.Setup) {
	s.Servers, s.Clients, s.Locks, s.TTL = 1, 30, 30, time.Second
	s.Margin = s.TTL / 10
	s.Rates = spec.Rates{spec.Drop: 200_000}
}
