package nodeloop

import (
	"errors"
	"fmt"
)

// Errors of requests. Package server exports and documents them.
var (
	ErrOverloaded     = errors.New("server is busy")
	ErrUnknownOutcome = errors.New("outcome unknown")
	ErrStopped        = errors.New("server is stopping")
	ErrPoisoned       = errors.New("server's store failed")
	ErrReplaced       = errors.New("request was sent again; its answer goes to the later call")
	ErrSessionLost    = errors.New("no such session: it ended, expired or never was")
	ErrCompacted      = errors.New("events are no longer kept from that revision on: reload")
	ErrRemoved        = errors.New("this node was removed from its cluster")
	ErrNoTransfer     = errors.New("leadership was not handed over")
	ErrTooNew         = errors.New("the cluster's version is too low for this")
	ErrPassed         = errors.New("the node is past that entry")
)

// RemovedAdvice says how a machine whose node was removed can come back.
const RemovedAdvice = "its data is of no use any more: to let this machine take part again, choose a new, empty data directory and add it as a new member (holdfast cluster add)"

// NotLeaderError says that this node does not lead, so nothing happened.
type NotLeaderError struct {
	// Leader is the ID of the node that leads, 0 if unknown; Addr its client
	// address, empty if unknown.
	Leader uint64
	Addr   string
	Term   uint64
	// Reason says more for people, for example that the node is starting.
	Reason string
}

// Error implements error.
func (e *NotLeaderError) Error() string {
	switch {
	case e.Addr != "":
		return fmt.Sprintf("this node does not lead in term %d: ask %s", e.Term, e.Addr)
	case e.Reason != "":
		return fmt.Sprintf("this node does not lead in term %d: %s", e.Term, e.Reason)
	}
	return fmt.Sprintf("this node does not lead in term %d, and knows no leader: try again", e.Term)
}
