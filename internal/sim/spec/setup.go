// Package spec defines a simulation's inputs and verdicts: setups, faults, properties and
// situations.
package spec

import (
	"fmt"
	"strings"
	"time"

	"holdfast/internal/sim/random"
	"holdfast/internal/state/core"
)

// A Setup determines a run, given equally seeded crypto/rand.Readers.
type Setup struct {
	Seed    uint64
	Servers int // 1, 3, 5 or 7 voters at the start
	Clients int // 2–50
	Locks   int // 1–20
	// Faults happen for Faulty, and the run then continues without them for Calm.
	Faulty, Calm time.Duration
	// TTL and Margin apply to every session; Tick is Raft's.
	TTL, Margin, Tick time.Duration
	// Skew is the largest error of a clock's rate, in millionths.
	Skew  int
	Rates Rates
	// These are the server's limits for one entry and for pending requests, small enough to be
	// reached.
	EntryCommands, EntryEnds, Pending int
	// Release is the cluster version that all servers know at the start.
	Release uint32
	// Unraised starts the state at cluster version 1, as in a new cluster. No server then
	// serves until a leader has raised it to Release.
	Unraised bool
	// SnapshotEvery is the number of entries between snapshots.
	SnapshotEvery uint64
	// These shorten a failure. Skip omits faults by their numbers in the transcript. Until, if
	// not 0, ends the run early. Variant, if not 0, changes the random choices.
	Skip    Ordinals
	Until   time.Duration
	Variant uint64
	// KeyClients use the etcd keyspace. They run only if TTL is at least 2 s, the
	// shortest lease.
	KeyClients int
	// Jobs makes clients run once-for keys on their exclusive locks, and extend their
	// sessions. It needs a Release of 7 or later. [Draw] sets it only in storms.
	Jobs bool
	// Confirms makes most runs of a world with Jobs use the terms of cluster version 10.
	Confirms bool
	// TwoLimits makes the clients of a semaphore disagree on its limit. It needs a Release of 13 or later.
	TwoLimits bool
	// Storm adds faults just after the servers' own steps, delays of every magnitude, and
	// acquires with a timeout. Deadlines are not checked then. See [StormSeeds].
	Storm bool
}

// Outside reports that clocks may differ by more than the margin. Two clients may then both
// believe that they hold a lock, and only gates protect the resource.
func (s Setup) Outside() bool {
	return 2*int64(s.Skew)*int64(s.TTL) >= int64(s.Margin)*1_000_000 || s.Rates[Freeze] > 0
}

// Draw returns the setup of a seed.
func Draw(seed uint64) Setup {
	r := random.Stream(seed, "setup")
	s := Setup{
		Seed: seed, Servers: random.Pick(r, 1, 3, 3, 3, 3, 5, 5, 7), Clients: 2 + r.IntN(10), Locks: 1 + r.IntN(4),
		Faulty: 40 * time.Second, Calm: 20 * time.Second,
		TTL: time.Duration(random.Pick(r, 1, 1, 2, 3)) * time.Second, Tick: time.Duration(random.Pick(r, 20, 50, 100)) * time.Millisecond,
		SnapshotEvery: uint64(random.Pick(r, 20, 100, 1000)),
	}
	if r.IntN(4) == 0 {
		s.Clients, s.Locks = 2+r.IntN(49), 1+r.IntN(20)
	}
	s.Margin = s.TTL / 10
	// Up to 45,000, two clocks differ by less than margin ÷ TTL = 10 %.
	s.Skew = random.Pick(r, 0, 100, 10_000, 45_000, 45_000, 250_000)
	s.Rates = drawRates(r)
	if r.IntN(8) == 0 {
		s.crowd()
	}
	s.EntryCommands, s.EntryEnds, s.Pending = random.Pick(r, 2, 8, 1024, 1024), random.Pick(r, 2, 10_000), random.Pick(r, 16, 65_536, 65_536)
	s.Release, s.KeyClients = core.NewestVersion(), 3
	if r.IntN(3) == 0 {
		s.Release = 1
		s.Rates[Upgrade] = random.Pick(r, 240, 900)
	}
	if isStorm(seed) {
		s.makeStorm(r)
	}
	s.TwoLimits = s.Release >= core.LimitsVersion && random.Stream(seed, "limits").IntN(2) == 0
	return s
}

// crowd makes requests queue behind slow disks while clients are cut off and revoked. Entries
// then combine commands that seldom meet, such as a cancel and the release that grants it.
// Without this, 500 runs might miss a situation.
func (s *Setup) crowd() {
	s.Servers, s.Clients, s.Locks, s.TTL, s.Margin = 3, 20, 4, time.Second, 100*time.Millisecond
	s.Rates = Rates{DiskSlow: 3600, RevokeAsk: 3600, CutClient: 7200, StopClient: 3600, Overload: 900, Flap: 900}
}

// String shows the setup on one line, as a run prints it first.
func (s Setup) String() string {
	text := fmt.Sprintf("seed %d: %d servers, %d clients, %d locks, TTL %v, margin %v, tick %v, skew ±%d ppm, snapshot every %d, %d/%d/%d at most, release %d; %v",
		s.Seed, s.Servers, s.Clients, s.Locks, s.TTL, s.Margin, s.Tick, s.Skew, s.SnapshotEvery, s.EntryCommands, s.EntryEnds, s.Pending, s.Release, s.Rates)
	if s.Storm {
		text += "; a storm"
	}
	if len(s.Skip) > 0 {
		text += fmt.Sprintf("; without the faults %v", s.Skip)
	}
	if s.Variant > 0 {
		text += fmt.Sprintf("; variant %d", s.Variant)
	}
	if s.Until > 0 {
		text += fmt.Sprintf("; until %v", s.Until)
	}
	return text
}

// Arguments returns the arguments with which "holdfast sim" replays this setup.
func (s Setup) Arguments() []string {
	d := Draw(s.Seed)
	args := []string{"--seed", fmt.Sprint(s.Seed)}
	var without []string
	for f, n := range s.Rates {
		if n == 0 && d.Rates[f] > 0 {
			without = append(without, Fault(f).String())
		}
	}
	if without != nil {
		args = append(args, "--without", strings.Join(without, ","))
	}
	for _, n := range []struct {
		flag      string
		is, drawn int
	}{{"--clients", s.Clients, d.Clients}, {"--locks", s.Locks, d.Locks}, {"--servers", s.Servers, d.Servers}} {
		if n.is != n.drawn {
			args = append(args, n.flag, fmt.Sprint(n.is))
		}
	}
	if s.Faulty != d.Faulty {
		args = append(args, "--faulty", s.Faulty.String())
	}
	if len(s.Skip) > 0 {
		args = append(args, "--skip", s.Skip.String())
	}
	if s.Variant > 0 {
		args = append(args, "--variant", fmt.Sprint(s.Variant))
	}
	if s.Until > 0 {
		args = append(args, "--until", s.Until.String())
	}
	return args
}
