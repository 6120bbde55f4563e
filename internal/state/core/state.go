package core

import (
	"cmp"
	"slices"
	"strings"

	"holdfast/internal/state/keyspace"
	"holdfast/internal/state/policy"
	"holdfast/internal/state/tree"
)

// degree of most trees: at most 31 items a node, so that the first change
// after a Clone copies little.
const degree = 16

// grantDegree is the degree of the trees of grantEntry. With 16, append would grow
// their nodes to twice the size that they can use.
const grantDegree = 32

// State is the whole replicated state of a lock service. It is not safe for
// concurrent use, but a [State.Clone] may be read while the original goes on.
//
// Everything lives in flat copy-on-write trees, of which the busiest are behind a [table].
// A value in a tree is never changed, a change inserts a new one, so that versions can share them (D5).
// The invariants that bind fields are numbered as in docs/internals/architecture.md; [State.Check]
// tests them.
type State struct {
	domain      [16]byte
	incarnation uint64
	// Invariant 1: epoch<<48 + counter only rises. It is the highest number
	// ever given out, and part of the state, never of a lock, so that
	// dropping a lock restarts nothing (A2).
	epoch   uint16
	counter uint64

	revision Revision // of the last command that emitted events
	clock    Clock    // the highest clock of any header; never decided by (B2)
	version  uint32   // cluster version; never falls (invariant 9)
	index    uint64   // of the last applied entry; only rises
	supports uint32   // newest version this code applies; not part of the encoding
	members  []Member // by ID; replaced, never changed
	removed  []uint64 // IDs that may not come back, ascending

	sessions *table[SessionID, session] // by ID
	secrets  tree.Tree[secret]          // by hash: Open is idempotent (B12)
	lanes    *table[laneKey, lane]      // by session and lane (C1)
	// Invariant 3: the session of every item in the trees below is in
	// sessions; endSession removes all of them in one command.
	grants       *table[uint64, grantEntry] // by number: all calls name grants so (invariant 6)
	grantsByLock tree.Tree[*grant]          // all but each lock's first, by lock, slot, number
	grantsBySess *table[uint64, grantEntry] // by session, number
	timed        tree.Tree[*grant]          // those with an end or a mark, by number
	tombs        *sizedTree[tomb]           // by grant number
	tombsBySess  tree.Tree[tomb]            // the same, by session, number
	waits        *sizedTree[*wait]          // by lock, ticket: the queues (invariant 5)
	waitsBySess  tree.Tree[*wait]           // the same, by session, lane
	bound        tree.Tree[bond]            // values bound to sessions, by session, lock
	locks        *table[string, lockEntry]  // by name
	closings     tree.Tree[*lock]           // those that are closed, by name
	waitsByKey   tree.Tree[*wait]           // the waits with a key; see waitKeyLess
	dueJobs      tree.Tree[*job]            // by when a run is to be forgotten
	jobs         tree.Tree[*job]            // all of them; see jobSizeLess
	events       eventLog                   // by revision, place in it
	audits       tree.Tree[*AuditRecord]    // by revision
	refusals     tree.Tree[*RefusedRecord]  // by revision

	archive   archive
	runTotals RunTotals
	running   int64 // runs in progress; derived

	troubledJobs tree.Tree[*job]     // those with failed or evicted keys; see jobSizeLess
	estimates    tree.Tree[*job]     // those with an estimated deadline, by it
	monitors     *sizedTree[monitor] // by lock
	retired      *sizedTree[retiredJob]
	dueMonitors  tree.Tree[monitor] // those with a failure to start, by when one is to be forgotten
	schedules    int64              // declared jobs; derived
	calendar     *Calendar

	keyState

	policy         *policy.Policy // nil without access control
	policyRevision uint64
	logins         *Logins            // may be nil
	accounts       tree.Tree[account] // by owner; derived

	scratch []byte // for askedBy; not shared with clones
}

// Config says what a new lock service is.
type Config struct {
	Domain      [16]byte
	Incarnation uint64
	Members     []Member
	// Version is the cluster version to begin with; 0 means 1, the first. A
	// later one only if every member is known to apply it.
	Version uint32
}

// New returns the state at bootstrap: epoch, counter, revision and clock 0,
// nothing held.
func New(c Config) *State {
	s := &State{domain: c.Domain, incarnation: c.Incarnation, version: max(c.Version, 1), supports: NewestVersion()}
	s.keys = keyspace.New()
	s.accounts = newAccounts()
	s.members = sortedMembers(c.Members)
	s.sessions = newTable(degree, func(a, b session) bool { return a.id < b.id }, func(x session) SessionID { return x.id })
	s.secrets = tree.New(degree, func(a, b secret) bool { return string(a.hash[:]) < string(b.hash[:]) })
	s.lanes = newTable(degree, laneLess, func(n lane) laneKey { return laneKey{n.session, uint64(n.lane)} })
	s.grants = newTable(grantDegree, grantNumberLess, func(e grantEntry) uint64 { return e.key })
	s.grantsByLock = tree.New(degree, grantLockLess)
	s.grantsBySess = newTable(grantDegree, grantSessionLess, func(e grantEntry) uint64 { return e.g.Number })
	s.timed = tree.New(degree, grantLess)
	s.tombs = newSizedTree(func(a, b tomb) bool { return a.Grant < b.Grant })
	s.tombsBySess = tree.New(degree, tombSessionLess)
	s.waits = newSizedTree(waitLockLess)
	s.waitsBySess = tree.New(degree, waitSessionLess)
	s.bound = tree.New(degree, bondLess)
	s.locks = newTable(degree, lockEntryLess, func(e lockEntry) string { return e.name })
	s.closings = tree.New(degree, lockLess)
	s.waitsByKey = tree.New(degree, waitKeyLess)
	s.dueJobs = newDueJobs()
	s.jobs = tree.New(degree, jobSizeLess)
	s.archive = newArchive()
	s.troubledJobs = tree.New(degree, jobSizeLess)
	s.estimates = tree.New(degree, jobEstimateLess)
	s.monitors = newSizedTree(monitorLess)
	s.retired = newSizedTree(cmp.Less[retiredJob])
	s.dueMonitors = tree.New(degree, monitorDueLess)
	s.audits = newHistory[AuditRecord]()
	s.refusals = newHistory[RefusedRecord]()
	s.setPendingLimit(maxPending)
	return s
}

// setPendingLimit sets how many changes each table holds back from its tree.
func (s *State) setPendingLimit(n int) {
	s.sessions.limit, s.lanes.limit, s.grants.limit, s.grantsBySess.limit, s.locks.limit = n, n, n, n, n
}

// Clone returns a copy that later changes of s do not affect. The trees are copied on
// write, so the cost does not grow with the state. Call it on the goroutine that calls
// Apply; any goroutine may then read the copy.
func (s *State) Clone() *State {
	c := *s
	c.scratch = nil
	c.keys, c.keysShared = s.Keys(), true
	c.members = slices.Clone(s.members)
	c.removed = slices.Clone(s.removed)
	c.sessions = s.sessions.Clone()
	c.secrets = s.secrets.Clone()
	c.lanes = s.lanes.Clone()
	c.grants = s.grants.Clone()
	c.grantsByLock = s.grantsByLock.Clone()
	c.grantsBySess = s.grantsBySess.Clone()
	c.timed = s.timed.Clone()
	c.tombs = s.tombs.Clone()
	c.tombsBySess = s.tombsBySess.Clone()
	c.waits = s.waits.Clone()
	c.waitsBySess = s.waitsBySess.Clone()
	c.bound = s.bound.Clone()
	c.locks = s.locks.Clone()
	c.closings = s.closings.Clone()
	c.waitsByKey = s.waitsByKey.Clone()
	c.dueJobs = s.dueJobs.Clone()
	c.jobs = s.jobs.Clone()
	c.troubledJobs = s.troubledJobs.Clone()
	c.estimates = s.estimates.Clone()
	c.monitors = s.monitors.Clone()
	c.retired = s.retired.Clone()
	c.dueMonitors = s.dueMonitors.Clone()
	c.archive = s.archive.clone()
	c.events = s.events.clone()
	c.audits = s.audits.Clone()
	c.refusals = s.refusals.Clone()
	c.accounts = s.accounts.Clone()
	return &c
}

// Domain identifies the lineage of grant numbers.
func (s *State) Domain() [16]byte { return s.domain }

// Incarnation tells apart the services that ever continued the domain.
func (s *State) Incarnation() uint64 { return s.incarnation }

// Epoch is the upper part of every new grant number.
func (s *State) Epoch() uint16 { return s.epoch }

// LastNumber is the highest number given out or burnt; 0 if none was. Right
// after a raised epoch it is that epoch with the counter at its start.
func (s *State) LastNumber() uint64 { return uint64(s.epoch)<<epochShift + s.counter }

// Revision counts the commands that emitted events.
func (s *State) Revision() Revision { return s.revision }

// Clock is the highest clock of any applied header.
func (s *State) Clock() Clock { return s.clock }

// Version is the cluster version (invariant 9).
func (s *State) Version() uint32 { return s.version }

// Index is that of the last applied entry; 0 if none was.
func (s *State) Index() uint64 { return s.index }

// Members returns the members and the IDs that were removed, as the log has
// them. The caller owns the slices.
func (s *State) Members() ([]Member, []uint64) {
	return slices.Clone(s.members), slices.Clone(s.removed)
}

func sortedMembers(m []Member) []Member {
	m = slices.Clone(m)
	slices.SortStableFunc(m, func(a, b Member) int {
		switch {
		case a.ID < b.ID:
			return -1
		case a.ID > b.ID:
			return 1
		}
		return 0
	})
	return m
}

// ascendFrom calls fn for the items from pivot on until it returns false.
func ascendFrom[T any](t tree.Tree[T], pivot T, fn func(T) bool) {
	tree.AscendFrom(t, pivot, fn)
}

// firstFrom returns the lowest item that is not below pivot.
func firstFrom[T any](t tree.Tree[T], pivot T) (item T, ok bool) {
	tree.AscendFrom(t, pivot, func(x T) bool {
		item, ok = x, true
		return false
	})
	return item, ok
}

func lockLess(a, b *lock) bool { return a.name < b.name }

// laneKey has no padding, so that it is hashed in one step.
type laneKey struct {
	session SessionID
	lane    uint64
}

func laneLess(a, b lane) bool {
	if a.session != b.session {
		return a.session < b.session
	}
	return a.lane < b.lane
}

func grantLess(a, b *grant) bool { return a.Number < b.Number }

func grantLockLess(a, b *grant) bool {
	if c := strings.Compare(a.Lock, b.Lock); c != 0 {
		return c < 0
	}
	if a.Slot != b.Slot {
		return a.Slot < b.Slot
	}
	return a.Number < b.Number
}

func tombSessionLess(a, b tomb) bool {
	if a.session != b.session {
		return a.session < b.session
	}
	return a.Grant < b.Grant
}

func waitLockLess(a, b *wait) bool {
	if c := strings.Compare(a.lock, b.lock); c != 0 {
		return c < 0
	}
	return a.ticket < b.ticket
}

func waitSessionLess(a, b *wait) bool {
	if a.session != b.session {
		return a.session < b.session
	}
	return a.request.Lane < b.request.Lane
}

func bondLess(a, b bond) bool {
	if a.session != b.session {
		return a.session < b.session
	}
	return a.lock < b.lock
}
