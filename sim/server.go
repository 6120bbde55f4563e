package sim

import (
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"time"

	"holdfast/internal/node/nodeloop"
	"holdfast/server/core"
	"holdfast/server/lease"
	"holdfast/server/replica"
)

// group is the only raft group of a world.
const group = 1

// A server is one member: the production loop on a simulated clock, disk and
// network.
type server struct {
	process
	rng  *rand.Rand
	ids  *rand.Rand // of sessions
	disk *disk
	id   uint64 // of its data; a wiped machine gets a new one
	gone bool   // it was removed, or lost its data, and does not come back
	inc  uint64 // incarnation of its cluster: in every handshake with others
	// supports is the newest cluster version that its release can apply, and
	// installed that of the release with which it starts next.
	supports, installed uint32
	joining             bool // it waits to be made a member, and has no data yet

	memory
}

// memory is what a server loses when its process ends.
type memory struct {
	loop  *nodeloop.Loop
	m     *replica.Machine
	lease *lease.Machine

	socket []message // arrived, not read
	inbox  nodeloop.Inbox
	events nodeloop.PeerEvents
	peers  map[uint64]nodeloop.PeerStatus
	timers uint64 // counts wake-up timers; only the latest fires
	waking bool   // a turn is scheduled

	slowDrain time.Duration // a fault: how long a drain takes to report its end

	// Observations for the checkers.
	leading, silent     bool
	members             []core.Member
	flights             []flight        // oldest first
	keepalives          []*message      // unanswered
	outstanding         []time.Duration // submission times of unfinished disk jobs; for the first, when it began
	leadsSince, drained time.Duration
}

// A flight is an entry that a leader has proposed and not applied.
type flight struct {
	cmds  []core.Command
	since time.Duration // true time
}

// boot starts a server from what its disk holds.
func (s *server) boot() {
	d := s.disk
	if s.up {
		return
	}
	if d.full.level() == noSpace { // the copy of the last segment needs room (D3)
		s.w.restartLater(s)
		return
	}
	d.renew()
	s.supports = s.installed
	s.process.start()
	m, err := replica.New(replica.Config{
		Group: group, ID: s.id, ElectionTicks: nodeloop.ElectionTicks, TrailingEntries: s.w.SnapshotEvery / 4, Supports: s.supports,
		Snapshot: d.snap, HardState: d.soft, Entries: d.entries[:len(d.entries):len(d.entries)],
	})
	if err != nil {
		s.w.object(NoStart, "%s failed to start: %v", s.name, err)
		s.die()
		return
	}
	s.memory = memory{
		m: m, lease: lease.NewWeakened(lease.Config{Tick: s.w.Tick}, weakened()),
		inbox: nodeloop.Inbox{Limit: s.w.Pending}, peers: map[uint64]nodeloop.PeerStatus{},
	}
	s.loop = nodeloop.New(nodeloop.Config{
		ID: s.id, Replica: m, Lease: s.lease, Tick: s.w.Tick,
		Limits: nodeloop.Limits{
			Sessions: math.MaxInt, Pending: s.w.Pending, EntryCommands: s.w.EntryCommands, EntryEnds: s.w.EntryEnds,
			SnapshotEntries: s.w.SnapshotEvery, SnapshotBytes: math.MaxUint64, SpaceInterval: time.Second,
			StoredBytes: math.MaxInt64, SessionBytes: math.MaxInt64,
		},
		Now: s.time, Disk: d, Peers: s, Clients: s, Log: s, Observer: s.observer(),
	})
	s.say("starts at %d", m.State().Index())
	s.tickLater()
	s.turn()
}

// observer connects the loop to the checkers.
func (s *server) observer() nodeloop.Observer {
	w := s.w
	return nodeloop.Observer{
		Applied:   func(a replica.Applied) { w.obs.Applied(s, a) },
		Installed: func(*core.State) { w.obs.Installed(s) },
		Members:   func(st *core.State) { s.members, _ = st.Members() },
		Proposed: func(cmds []core.Command) {
			if s.flights = append(s.flights, flight{cmds, s.w.now}); len(s.flights) > 1 {
				w.meet(EntriesOverlap)
			}
		},
		Settled: func(applied bool) {
			if !applied {
				w.unknown(s.flights[0].cmds)
			}
			s.flights = s.flights[1:]
		},
		Role: func(r replica.Role) {
			if r.Leads && !s.leading {
				s.leadsSince = w.now
				w.obs.Elected(s, r)
			}
			s.leading = r.Leads
		},
		LeaseTurn: func(eff *lease.Effects) {
			for _, c := range eff.Propose {
				w.obs.Proposing(s, c)
			}
			if eff.Transfer && s.loop.Successor() != 0 {
				w.meet(HandsOver)
			}
		},
	}
}

// Info, Warn and Error implement nodeloop.Logger on the transcript.
func (s *server) Info(msg string, args ...any) {
	for pair := range slices.Chunk(args, 2) {
		msg += fmt.Sprintf(" %v=%v", pair...)
	}
	s.say("%s", msg)
}
func (s *server) Warn(msg string, args ...any)  { s.Info(msg, args...) }
func (s *server) Error(msg string, args ...any) { s.Info(msg, args...) }

// tickLater schedules Raft's ticks. A paused process drops them.
func (s *server) tickLater() {
	s.in(s.w.Tick, func() {
		s.tickLater()
		s.loop.Tick()
		s.turn()
	})
}

// wake plans a turn, unless one is planned.
func (s *server) wake() {
	if !s.up || s.waking {
		return
	}
	s.waking = true
	s.in(between(s.rng, 5*time.Microsecond, 50*time.Microsecond), s.turn)
}

// turn runs the loop once and schedules its next wake-up.
func (s *server) turn() {
	if !s.up { // it ended in another event that was due after the same pause
		return
	}
	s.waking = false
	s.loop.Turn()
	was := s.silent
	if s.silent = s.loop.Health().Silent; s.silent && !was {
		s.w.obs.Silenced(s)
		s.w.meet(SilentNode)
	}
	if s.loop.Done() {
		s.exit()
	} else if at := s.loop.NextWake(); at != 0 {
		s.timers++
		mine := s.timers
		s.in(max(50*time.Microsecond, at-s.time()), func() { // a timer takes time to fire
			if s.timers == mine {
				s.turn()
			}
		})
	}
}

// shutDown begins a graceful stop.
func (s *server) shutDown() {
	if s.up {
		s.loop.Stop()
		s.wake()
	}
}

// exit ends a process whose loop has stopped or failed. Its supervisor restarts
// it unless it was removed.
func (s *server) exit() {
	err := s.loop.Err()
	if halt, ok := errors.AsType[*replica.HaltError](err); ok {
		s.w.object(Halted, "%s: %v", s.name, halt)
	}
	s.disk.stopped = err == nil
	s.ends(false)
	if errors.Is(err, nodeloop.ErrRemoved) {
		s.w.meet(MemberRemoved)
		s.bury()
		return
	}
	s.w.restartLater(s)
}

// crash is the server's death: that of its machine, or (kill) of its process
// alone, which what it wrote survives.
func (s *server) crash() { s.ends(true) }

func (s *server) ends(power bool) {
	if !s.up {
		return
	}
	s.say("dies")
	if !power {
		s.closeSockets()
	}
	s.disk.crash(power)
	s.die()
	s.w.obs.Died(s)
	err := s.loop.Close() // the server is down, so callers see only broken connections
	for _, r := range s.inbox.Take() {
		r.Fail(err)
	}
	for _, m := range s.socket {
		m.broken(s)
	}
	s.socket = nil
}

// bury takes a server away for good.
func (s *server) bury() {
	s.gone = true
	s.crash()
	s.w.servers = without(s.w.servers, s)
}
