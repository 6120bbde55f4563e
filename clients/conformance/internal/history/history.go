// Package history judges what clients were told in a run with random calls and faults.
//
// It knows only what an application knows: when each call began and ended, its answer, and the
// contents of a ledger. An instant is read before a command is sent and after an event has arrived,
// so a slow machine makes holds look shorter and calls look longer. That can hide a violation, but
// cannot create one. The few checks that need an upper bound on time allow for a [Stall].
package history

import (
	"cmp"
	"math"
	"slices"
	"time"

	"holdfast/fence"
)

// An Instant is the time since the start of a run. Zero means that the event has not happened.
type Instant = time.Duration

const (
	// Stall is the longest time for which a busy machine may keep a process from making progress.
	Stall = 20 * time.Second
	// LongTTL is the shortest TTL whose lease outlasts a stall. A shorter one can end at any time.
	LongTTL = 30 * time.Second
	// Forever is the wait of a call that has none.
	Forever = time.Duration(math.MaxInt64)
)

// A History is the record of one run.
type History struct {
	Calls       []*Call
	Faults      []Fault
	Revocations []Revocation
	// Ledger has the ID of the call of each write, in the order in which the database accepted them.
	// Only exclusive holders write.
	Ledger []int
}

// A Client is one process. A client that is killed or closed has a successor on the same host.
type Client struct {
	Host string
	TTL  time.Duration
	// Closing is when it was told to close, and Killed when it was killed.
	Closing, Killed Instant
}

// A Call asks for a lock or a set of locks, and works under it if it is granted.
type Call struct {
	ID     int
	Client *Client
	Request

	Asked, Abandoned, Granted Instant
	// Leaving is when the work ended, and Answered when the call returned.
	Leaving, Answered Instant

	Tokens []fence.Token // in the order of Locks
	// Promised is the latest deadline that the client has given for the grant.
	Promised Instant
	// Warned is when the work first found that its grant was lost.
	Warned Instant
	Write  Write
	Wrote  Instant // when the write's result arrived
	// Failed means that the work ended with an error.
	Failed  bool
	Answer  Answer
	Message string
}

// A Request has the arguments of a call.
type Request struct {
	Locks       []string
	Wait        time.Duration
	Shared      bool
	Limit       int // 0, unless it asks for a permit
	Key         string
	RetryFailed bool
	MaxHold     time.Duration
}

// A Write says what became of the work's write to the ledger.
type Write string

// The results of a write. A call that has not tried one has none of them.
const (
	Accepted Write = "accepted"
	Refused  Write = "refused"
	Unknown  Write = "unknown"
)

// An Answer is how a call has ended. Other errors have the names that the adapters give them.
type Answer string

// The answers that a correct client can give.
const (
	Succeeded      Answer = "Succeeded"
	Skipped        Answer = "Skipped" // a job's work was left to another run
	Abandoned      Answer = "Abandoned"
	Busy           Answer = "Busy"
	HeldByYou      Answer = "HeldByYou"
	Closed         Answer = "Closed"
	GateRefused    Answer = "Refused"
	LockLost       Answer = "LockLost"
	ReleasePending Answer = "ReleasePending" // Go's client is still delivering the release
	SessionLost    Answer = "SessionLost"
	Unavailable    Answer = "Unavailable"
	WorkFailed     Answer = "WorkFailed"
	Killed         Answer = "Killed" // the process was killed before it answered
)

// Unanswered ends a call that has hung.
const Unanswered Answer = "Unanswered"

// A Fault is a time in which one host may not have reached the service. It ends once that host
// has been served again. A fault of the service is recorded once for each host.
type Fault struct {
	Kind     string
	Host     string
	From, To Instant
	// Undone is when its cause was removed. The rest of its time is the client's recovery.
	Undone Instant
}

// A Revocation is an operator's attempt to revoke the grants that have a token.
type Revocation struct {
	Token fence.Token
	At    Instant
	// Now means that the lock is freed without waiting for its holder.
	Now bool
}

// A span is a period of time, which may be empty.
type span struct{ from, to Instant }

func (s span) isEmpty() bool { return s.to <= s.from }

func (s span) overlaps(other span) bool { return max(s.from, other.from) < min(s.to, other.to) }

// merged returns the same time as spans that are in order and apart.
func merged(spans []span) (apart []span) {
	slices.SortFunc(spans, func(a, b span) int { return cmp.Compare(a.from, b.from) })
	for _, s := range spans {
		last := len(apart) - 1
		if last >= 0 && s.from <= apart[last].to {
			apart[last].to = max(apart[last].to, s.to)
		} else if !s.isEmpty() {
			apart = append(apart, s)
		}
	}
	return apart
}

// lifetime is from the call until its answer.
func (c *Call) lifetime() span { return span{c.Asked, c.Answered} }

// waiting is from the call until its grant, or else its answer.
func (c *Call) waiting() span {
	if c.Granted != 0 {
		return span{c.Asked, c.Granted}
	}
	return c.lifetime()
}

// tokenOf returns the call's token for a lock, if it was granted that lock.
func (c *Call) tokenOf(lock string) (fence.Token, bool) {
	i := slices.Index(c.Locks, lock)
	if i < 0 || i >= len(c.Tokens) {
		return fence.Token{}, false
	}
	return c.Tokens[i], true
}

// metClose reports whether the client began to close before the call returned.
func (c *Call) metClose() bool { return c.Client.Closing != 0 && c.Client.Closing < c.Answered }
