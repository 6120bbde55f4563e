package nodeloop

import (
	"fmt"
	"slices"
	"time"

	"holdfast/internal/state/core"
)

// Request is one input from a client. One of OnAnswer, OnPulse, Read, Call and
// Drained is set. Callbacks run on the loop and must not block.
type Request struct {
	Command core.Command
	Audit   *core.Audit // logged in the same entry as Command; may be nil
	// OnAnswer gets one final answer, and at most one Waiting answer before it.
	OnAnswer func(Answer)

	Session core.SessionID // of a keepalive
	Arrived time.Duration
	OnPulse func(Pulse)

	Read    *Read
	Call    *Call
	Drained uint64 // ID of a finished drain

	endWait  func(*Loop) // see [TimedAcquire]
	rejected error       // set if the inbox was full
}

// Call is an administrative operation that runs on the loop. Either Run or Fail
// is called, once.
type Call struct {
	AnyRole bool // also run on a node that does not lead
	Run     func(*Loop)
	Fail    func(error)
}

// Fail answers the request with err.
func (r Request) Fail(err error) {
	switch {
	case r.OnAnswer != nil:
		r.OnAnswer(Answer{Err: err})
	case r.OnPulse != nil:
		r.OnPulse(Pulse{Err: err})
	case r.Read != nil:
		r.Read.Done(Reading{}, err)
	case r.Call != nil:
		r.Call.Fail(err)
	}
}

func (r Request) urgent() bool {
	if r.Read != nil {
		return r.Read.Urgent
	}
	return r.OnAnswer == nil || Urgent(r.Command)
}

// Urgent reports whether a command goes before new work, and is admitted when
// new work is not: it frees something or keeps it alive. Audit records are
// urgent so that an operator can replace a leader whose disk is full, and changes of
// the policy so that one can stop a client that overloads the cluster.
func Urgent(cmd core.Command) bool {
	switch cmd.(type) {
	case core.Release, core.Cancel, core.End, core.Revoke, core.EndPeriod, core.ClearRun, core.Clear, core.Audit, core.RevokeLease, core.SetPolicy, core.Adopt,
		core.ClearRuns, core.RetireJob, core.DismissFailures, core.ConfirmRun, core.MarkOverdue:
		return true
	}
	return false
}

// maxTake bounds the ordinary requests of one turn.
const maxTake = 4096

// Inbox is the bounded queue in front of a loop. The driver synchronizes it.
type Inbox struct {
	// Limit is the capacity for ordinary requests. Urgent ones have twice that.
	Limit int

	urgent, ordinary, rejected, taken []Request
}

// Put queues a request. The loop also answers one that does not fit, so that a
// callback never runs on the goroutine that submitted it.
func (in *Inbox) Put(r Request) {
	switch queued := len(in.urgent) + len(in.ordinary); {
	case r.Drained != 0, r.endWait != nil, r.urgent() && queued < 2*in.Limit:
		in.urgent = append(in.urgent, r)
	case queued < in.Limit:
		in.ordinary = append(in.ordinary, r)
	default:
		r.rejected = queueFull(queued)
		in.rejected = append(in.rejected, r)
	}
}

// Take removes the requests for one turn, urgent ones first. The result is valid
// until the next call. If requests remain, the driver schedules another turn.
func (in *Inbox) Take() []Request {
	clear(in.taken)
	in.taken = in.taken[:0]
	in.move(&in.urgent, len(in.urgent))
	in.move(&in.ordinary, min(len(in.ordinary), maxTake))
	in.move(&in.rejected, len(in.rejected))
	return in.taken
}

func (in *Inbox) move(queue *[]Request, n int) {
	in.taken = append(in.taken, (*queue)[:n]...)
	*queue = slices.Delete(*queue, 0, n)
}

// Len returns the number of requests in the inbox.
func (in *Inbox) Len() int { return len(in.urgent) + len(in.ordinary) + len(in.rejected) }

func queueFull(queued int) error {
	return fmt.Errorf("%w: %d requests are queued: try again later", ErrOverloaded, queued)
}
