package cluster

import (
	"time"

	"holdfast/engine/cluster/internal/mux"
	"holdfast/fence"
	"holdfast/internal/driver"
	"holdfast/internal/wire"
	"holdfast/internal/wire/holdfastv1"
)

// ReadInfo describes the freshness of a read.
type ReadInfo struct {
	// Stale reports that AllowStale was set and no quorum confirmed the read.
	Stale bool
	// Index is the log index at which the state was read.
	Index uint64
	// Age is the time since the node's last contact with a leader; 0 if not Stale.
	Age time.Duration
	// Revision is the state's revision. [Client.Watch] can continue from it without a gap.
	Revision uint64
}

// Lock describes the state of a lock.
type Lock struct {
	Name           string
	CreateRevision uint64
	ModifyRevision uint64 // of the value, for compare-and-set; 0: no value yet
	HasValue       bool
	Value          []byte
	// ValueSession is the session that the value is bound to; 0 for none.
	ValueSession uint64
	Limit        uint32 // permits; 0 for a plain lock
	Holders      []Holder
	Waiters      int
	Queue        []Waiter // in order, up to the requested limit
	Closed       bool
	// Sealed reports that a shared holder was revoked. New requests wait until all
	// current holders have left.
	Sealed      bool
	ClosedCause string        // "lock-delay" or "once-per"
	OpensIn     time.Duration // how long it stays closed
	Read        ReadInfo
	ClosedBy    *Closer // of a once-per closing; nil if it is not known
	// Runs are the latest 64 runs of [AcquireOptions.OnceFor], newest first. A listing
	// has only the newest; RunCount counts them all.
	Runs        []Run
	RunCount    int
	LastSuccess *Run // nil if none is remembered
	// ForgottenEarly counts the keys that the lock forgot before their time, because it had
	// too many. They can run again.
	ForgottenEarly int
	// LastRunDismissed reports that the newest run failed or was lost, but no longer counts,
	// because an operator has dismissed it or retired the job.
	LastRunDismissed bool
	// LastHold is set only by the command line, for a lock on the PostgreSQL engine.
	LastHold *LastHold
}

// LastHold says when and where a scheduler's job, such as ShedLock's, has last held its lock.
type LastHold struct {
	Label, Host  string
	Since, Ended time.Time
	Ago          time.Duration // since it ended
}

// The kinds of a [Holder] and a [Waiter]. An older service leaves the kind empty.
const (
	KindPlain     = "plain"
	KindCandidate = "candidate" // it is in an election, or works on shards
	KindStandby   = "standby"   // it waits while another holder runs its key
	KindJob       = "job"       // a ShedLock job on the PostgreSQL engine
	KindMinimum   = "minimum"   // it keeps such a job's lock closed for lockAtLeastFor
)

// Holder is one holder of a lock.
type Holder struct {
	Grant     uint64      // the grant's own number, for [Client.Revoke]
	Token     fence.Token // carries the generation's number
	SessionID uint64
	Label     string
	Host      string
	Held      time.Duration // since the grant
	Since     time.Time     // time of day of the grant; zero if the server does not say
	Revoked   bool          // revoked but not yet released
	RevokeBy  string
	RevokeWhy string         // "operator" or "max-hold"
	LastHeard *time.Duration // time since last contact; nil if none with this server
	TTLLeft   time.Duration  // 0 … TTL, as the leader sees it
	Shared    bool
	Identity  string // as in [Session]
	Kind      string // such as [KindPlain]
	Overdue   bool   // it is a ShedLock job that has outlasted its lockAtMostFor
}

// Waiter is a request in a lock's queue.
type Waiter struct {
	SessionID uint64
	Label     string
	Host      string
	Shared    bool
	Place     int // 1 is the head
	Waited    time.Duration
	Identity  string // as in [Session]
	OnceFor   string // the key of the request, if any
	Kind      string // such as [KindPlain]
}

// Session describes the state of a session.
type Session struct {
	ID        uint64
	Label     string
	Host      string
	TTL       time.Duration
	TTLLeft   time.Duration
	LastHeard *time.Duration // time since last contact; nil if none with this server
	Suspected bool           // close to expiry for lack of keepalives
	Age       time.Duration
	Holds     []string // names of locks
	WaitsFor  []string
	Attached  bool // attached to a stream
	Read      ReadInfo
	// Identity owns the session under the access policy. It is empty if the session has
	// no owner, and "(removed)" if the policy no longer defines the owner.
	Identity string
	Lease    int64 // its ID in the etcd API, if the session is an etcd lease
}

// Status describes one server.
type Status struct {
	Server       string // its address, as this client knows it
	Version      string
	Domain       fence.Domain
	Incarnation  string
	Role         string // leader, follower, …
	Term         uint64
	AppliedIndex uint64
	NodeID       uint64
	LeaderID     uint64
	Epoch        uint32
	LastNumber   uint64 // the highest token number issued
	Revision     uint64
	Clock        time.Duration // the log's clock
	Ready        bool
	NotReady     string // reason, if not ready
	Sessions     uint64
	Locks        uint64
	StateHash    string
}

// decoder turns wire messages into the types above, and keeps the first thing
// that makes no sense.
type decoder struct{ err error }

func (d *decoder) token(text string) fence.Token {
	if text == "" {
		return fence.Token{}
	}
	t, err := fence.ParseToken(text)
	if err != nil && d.err == nil {
		d.err = err
	}
	return t
}

// result is nil, or says that the service's answer makes no sense.
func (d *decoder) result() error {
	if d.err == nil {
		return nil
	}
	return &driver.Error{Kind: driver.Internal, Outcome: driver.No, Msg: "invalid response from the service: " + d.err.Error(), Err: d.err}
}

func readInfo(r *holdfastv1.ReadInfo) ReadInfo {
	return ReadInfo{Stale: r.GetStale(), Index: r.GetIndex(), Age: wire.FromMillis(r.GetAgeMs()), Revision: r.GetRevision()}
}

func (d *decoder) lock(m *holdfastv1.Lock, r *holdfastv1.ReadInfo) Lock {
	l := Lock{
		Name: m.GetName(), CreateRevision: m.GetCreateRevision(), ModifyRevision: m.GetModifyRevision(),
		HasValue: m != nil && m.Value != nil, Value: m.GetValue(), ValueSession: m.GetValueSession(),
		Limit: m.GetLimit(), Waiters: int(m.GetWaiters()),
		Sealed: m.GetSealed(), Closed: m.GetClosed(), ClosedCause: m.GetClosedCause(), OpensIn: wire.FromMillis(m.GetOpensInMs()),
		Read: readInfo(r), RunCount: int(m.GetRunCount()), LastSuccess: mux.DecodeRun(m.GetLastSuccess()), ForgottenEarly: int(m.GetForgottenEarly()),
	}
	for _, run := range m.GetRuns() {
		l.Runs = append(l.Runs, *mux.DecodeRun(run))
	}
	l.LastRunDismissed = len(l.Runs) > 0 && m.GetRuns()[0].GetDismissed()
	if by := m.GetClosedBy(); by != nil {
		l.ClosedBy = &Closer{SessionID: by.GetSessionId(), Label: by.GetLabel(), Host: by.GetHost()}
	}
	for _, h := range m.GetHolders() {
		l.Holders = append(l.Holders, d.holder(h))
	}
	for _, w := range m.GetQueue() {
		l.Queue = append(l.Queue, waiterOf(w))
	}
	return l
}

func (d *decoder) holder(h *holdfastv1.Holder) Holder {
	return Holder{
		Grant: h.GetGrant(), Token: d.token(h.GetToken()), SessionID: h.GetSessionId(),
		Identity: h.GetIdentity(), Label: h.GetLabel(), Host: h.GetHost(), Held: wire.FromMillis(h.GetHeldMs()),
		Since:   timeOfDay(h.GetGrantedUnixMs()),
		Revoked: h.GetRevoked(), RevokeBy: h.GetRevokeBy(), RevokeWhy: h.GetRevokeCause(),
		LastHeard: ago(h.LastHeardMs), TTLLeft: wire.FromMillis(h.GetTtlLeftMs()), Shared: h.GetShared(),
		Kind: h.GetKind(), Overdue: h.GetOverdue(),
	}
}

func sessionInfo(m *holdfastv1.SessionInfo, r *holdfastv1.ReadInfo) Session {
	return Session{
		ID: m.GetId(), Identity: m.GetIdentity(), Lease: m.GetLease(), Label: m.GetLabel(), Host: m.GetHost(),
		TTL: wire.FromMillis(m.GetTtlMs()), TTLLeft: wire.FromMillis(m.GetTtlLeftMs()), LastHeard: ago(m.LastHeardMs),
		Suspected: m.GetSuspected(), Age: wire.FromMillis(m.GetAgeMs()),
		Holds: m.GetHolds(), WaitsFor: m.GetWaitsFor(), Attached: m.GetAttached(), Read: readInfo(r),
	}
}

func ago(ms *uint64) *time.Duration {
	if ms == nil {
		return nil
	}
	return new(wire.FromMillis(*ms))
}
