package sim

import (
	"fmt"
	"holdfast/internal/client/watchdog"
	"holdfast/internal/node/keyspace"
	"io"
	"math/rand/v2"
	"slices"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"holdfast/server/core"
	"holdfast/server/replica"
)

// A workload drives a world: clients, the resources that their locks protect, an
// operator, and the fault schedule.
type workload struct {
	*world
	hooks   workloadObserver
	clients []*client
	locks   []*lockPlan
	op      *operator
	clones  int

	highest      uint64 // grant number that any client has received
	acknowledged int64  // highest key revision that any client has received
	lastKeyID    int64  // the latest lease ID or unique value of a key client

	// Pending faults: how long the next writers pause before they send a write, and
	// how long the next writes pause at the resource.
	stepStops, stepHolds []time.Duration
}

// workloadObserver has the hooks by which checkers follow the workload. All must be set.
type workloadObserver struct {
	SessionOpened    func(*session)
	SessionAbandoned func(*session) // its client sends no more keepalives
	SessionOver      func(*session, watchdog.Cause)
	CallSettled      func(*session)
	Requested        func(*want)
	Granted          func(*hold, *want)
	Declined         func(*want, *answer)
	LockRead         func(l *lockPlan, v core.LockView, began time.Duration)
	Believed         func(h *hold, holds bool) // the result of each call of Believes
	Stopped          func(*hold)               // its worker releases or loses it
	Released         func(grant uint64)        // the server confirmed the release
	Cloned           func(original, clone *hold)

	Armed           func(*resource, *hold)
	RevocationArmed func(grant uint64)
	Refused         func(*resource, *hold)
	Writing         func(r *resource, h *hold, base int)
	Waited          func(*resource, visit)
	MovingBack      func(*lockPlan) // its gate, from a copy of the service

	RevokingNow   func(grant, generation uint64)
	EndingSession func(core.SessionID)
	Restored      func(index uint64, before, after *keyspace.Store)

	// A floor is the highest revision that any client had received before the call.
	KeyWritten     func(value string, r *core.KeyResult, floor int64)
	KeysRead       func(s *keyspace.Store, floor, past int64)
	TokenRequested func(s *keyspace.Store, q keyspace.TokenQuery, began time.Duration)
	LeaseLost      func(lease int64)
	Watched        func(seen, header int64, events []keyspace.Event)
	WatchCancelled func(next int64)
}

// newWorkload returns a workload in a new world. Set both observers before calling Start.
func newWorkload(s Setup, out io.Writer) *workload { return &workload{world: newWorld(s, out)} }

// build creates the locks, servers and clients, and schedules their start.
func (w *workload) build() {
	plan := stream(w.Seed, "locks")
	for i := range w.Setup.Locks {
		w.locks = append(w.locks, w.drawLock(i, plan))
	}
	clocks := stream(w.Seed, "clocks")
	w.bootstrap(clocks)
	for i := range w.Setup.Clients {
		c := &client{w: w, id: i, rng: stream(w.Seed, fmt.Sprint("client", i)), looks: stream(w.Seed, fmt.Sprint("looks", i))}
		c.process = w.newProcess(fmt.Sprint("client ", i+1), false)
		c.clock, c.counts = w.drawClock(clocks), true
		w.clients = append(w.clients, c)
	}
	w.op = &operator{process: w.newProcess("operator", true), w: w}
	for _, s := range w.servers {
		w.after(between(clocks, 0, 20*time.Millisecond), s.boot)
	}
	for _, c := range w.clients {
		w.after(between(clocks, 0, time.Second), c.boot)
	}
	w.startKeyClients()
}

// bootstrap creates the first servers, with the initial state on their disks.
func (w *world) bootstrap(clocks *rand.Rand) {
	var voters []uint64
	c := core.Config{Domain: domain, Incarnation: w.incarnation, Version: w.Release}
	for i := range w.Setup.Servers {
		s := w.makeServer(clocks)
		w.servers, voters, c.Members = append(w.servers, s), append(voters, s.id), append(c.Members, w.member(i, s.id))
	}
	first, err := replica.Bootstrap(core.New(c), voters)
	if err != nil {
		panic(fmt.Sprintf("sim: bootstrap: %v", err))
	}
	for _, s := range w.servers {
		s.disk.format(first)
	}
}

// makeServer makes a machine for a server, whose ID was never used before.
func (w *world) makeServer(r *rand.Rand) *server {
	w.lastID++
	s := &server{id: w.lastID, inc: w.incarnation, installed: w.Release, rng: stream(w.Seed, fmt.Sprint("server", w.lastID)), ids: stream(w.Seed, fmt.Sprint("sessions of server", w.lastID))}
	s.process = w.newProcess(fmt.Sprint("server ", s.id), false)
	s.clock = w.drawClock(r)
	s.disk = &disk{s: s, rng: stream(w.Seed, fmt.Sprint("disk", s.id))}
	return s
}

// newServer makes a machine without data, which waits to be made a member. A
// new one has the release that the cluster needs.
func (w *world) newServer(r *rand.Rand) *server {
	s := w.makeServer(r)
	for _, o := range w.servers {
		s.installed = max(s.installed, o.installed)
	}
	s.joining = true
	w.servers = append(w.servers[:len(w.servers):len(w.servers)], s)
	s.say("is waiting to join")
	w.after(0, s.askToJoin)
	return s
}

// joins makes a machine the member that the cluster says it is.
func (s *server) joins(inc uint64, members []core.Member) {
	if !s.joining || s.gone {
		return
	}
	s.joining, s.inc = false, inc
	s.blank(inc, members)
	s.say("joins")
	s.w.meet(MemberJoined)
	s.boot()
}

// blank gives a server the disk of a member that has not received the state yet.
func (s *server) blank(inc uint64, members []core.Member) {
	first, err := replica.Blank(core.Config{Incarnation: inc, Members: members})
	if err != nil {
		panic(fmt.Sprintf("sim: a new member: %v", err))
	}
	s.disk = &disk{s: s, rng: s.disk.rng}
	s.disk.format(first)
}

// anyServer draws one of the machines; nil if there is none.
func (w *world) anyServer(r *rand.Rand) *server {
	if len(w.servers) == 0 {
		return nil
	}
	return w.servers[r.IntN(len(w.servers))]
}

// format writes the snapshot from which a new member starts.
func (d *disk) format(first *raftpb.Snapshot) {
	at := first.GetMetadata()
	d.snap, d.hard = first, &raftpb.HardState{Term: new(at.GetTerm()), Vote: new(uint64(0)), Commit: new(at.GetIndex())}
	d.soft = d.hard
}

// newProcess returns a process with an exact clock.
func (w *world) newProcess(name string, up bool) process { return process{w: w, name: name, up: up} }

// drawClock returns a clock with a random reading and skew.
func (w *world) drawClock(r *rand.Rand) clock {
	return clock{read: between(r, time.Second, time.Hour), skew: w.drawSkew(r)}
}

// member is a server in the list of members.
func (w *world) member(i int, id uint64) core.Member {
	return core.Member{ID: id, Name: fmt.Sprint("n", id), ClientAddr: fmt.Sprintf("10.0.0.%d:1", i+1), PeerAddr: fmt.Sprintf("10.0.0.%d:2", i+1)}
}

// drawSkew draws by how much a clock runs fast.
func (w *world) drawSkew(r *rand.Rand) int64 {
	if w.Skew == 0 {
		return 0
	}
	return int64(r.IntN(2*w.Skew+1) - w.Skew)
}

// serverOf is the server with an ID; nil if there is none any more.
func (w *world) serverOf(id uint64) *server {
	i := slices.IndexFunc(w.servers, func(s *server) bool { return s.id == id })
	if i < 0 {
		return nil
	}
	return w.servers[i]
}

// restartLater starts a server that died again after a while.
func (w *world) restartLater(s *server) {
	w.after(between(w.rng, 50*time.Millisecond, 3*w.TTL), func() {
		if !s.up && !s.gone && !s.joining {
			s.boot()
		}
	})
}

// heal ends all faults: whoever is down starts, whoever stands still goes on,
// all links carry.
func (w *workload) heal() {
	w.stepStops, w.stepHolds = nil, nil
	w.endFaults()
	for _, s := range w.servers {
		if !s.up && !s.gone && !s.joining && !w.op.restart {
			s.boot()
		}
	}
	for _, c := range w.clients {
		c.boot()
	}
}

// endFaults undoes every fault that still lasts.
func (w *world) endFaults() {
	w.calm = true
	w.say("faults are over")
	for _, undo := range w.undo {
		undo()
	}
	w.undo = nil
}
