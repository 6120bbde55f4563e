package spec

import (
	"fmt"
	"strings"
	"time"

	"holdfast/server/core"
	"holdfast/sim/internal/random"
)

// A Setup is all that a world is made from. Equal setups give equal worlds,
// step by step, as long as crypto/rand.Reader is seeded alike (see [Run]).
type Setup struct {
	Seed    uint64
	Servers int // 1, 3, 5 or 7 voters at the start
	Clients int // 2–50
	Locks   int // 1–20
	// Faulty is how long faults happen, and Calm how long the world is left
	// alone after that.
	Faulty, Calm time.Duration
	// TTL and Margin are of every session; Tick is raft's.
	TTL, Margin, Tick time.Duration
	// Skew is by how much the rate of a clock may differ from true time, in
	// millionths. Two clocks differ by at most twice that.
	Skew int
	// Rates are the faults, each with how often it happens.
	Rates Rates
	// EntryCommands, EntryEnds and Pending are the server's bounds of one entry
	// and of what waits, small enough to be met.
	EntryCommands, EntryEnds, Pending int
	// Release is the cluster version that all servers know at the start.
	Release uint32
	// SnapshotEvery is after how many entries a server takes a snapshot.
	SnapshotEvery uint64
	// Skip are the faults, by their ordinals in the transcript, that do not
	// happen; Until, if not 0, is when the world stops; Variant, if not 0,
	// gives the same world other chances. They make a failure shorter (see
	// [Shrink]).
	Skip    Ordinals
	Until   time.Duration
	Variant uint64
	// KeyClients use the etcd keyspace. They run only if TTL is at least 2 s, the
	// shortest lease.
	KeyClients int
}

// Outside reports that clocks may differ by more than the margin allows for:
// then two clients may believe at once that they hold, and gates must do (B10).
func (s Setup) Outside() bool {
	return 2*int64(s.Skew)*int64(s.TTL) >= int64(s.Margin)*1_000_000 || s.Rates[Freeze] > 0
}

// Draw makes the setup of a seed: how large the world is and how ill.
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
	// Inside: two clocks differ by less than margin ÷ TTL = 10 %.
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
	return s
}

// crowd makes a world in which much waits for slow disks, while clients are cut
// off, asked for what they hold, and come back. There an entry holds commands that
// seldom meet elsewhere, such as a cancel and what grants it: else a run of 500
// worlds might miss a named situation.
func (s *Setup) crowd() {
	s.Servers, s.Clients, s.Locks, s.TTL, s.Margin = 3, 20, 4, time.Second, 100*time.Millisecond
	s.Rates = Rates{DiskSlow: 3600, RevokeAsk: 3600, CutClient: 7200, StopClient: 3600, Overload: 900, Flap: 900}
}

// String shows the setup on one line, as a run prints it first.
func (s Setup) String() string {
	text := fmt.Sprintf("seed %d: %d servers, %d clients, %d locks, TTL %v, margin %v, tick %v, skew ±%d ppm, snapshot every %d, %d/%d/%d at most, release %d; %v",
		s.Seed, s.Servers, s.Clients, s.Locks, s.TTL, s.Margin, s.Tick, s.Skew, s.SnapshotEvery, s.EntryCommands, s.EntryEnds, s.Pending, s.Release, s.Rates)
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

// Arguments are those of "holdfast sim" that make this world: its seed, and in
// what it differs from the one that the seed gives.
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
