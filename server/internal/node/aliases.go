package node

import (
	"holdfast/internal/node/nodeloop"
	"holdfast/server/core"
)

// The loop's types that are part of the node's API.
type (
	Answer         = nodeloop.Answer
	ClusterView    = nodeloop.ClusterView
	MemberView     = nodeloop.MemberView
	NotLeaderError = nodeloop.NotLeaderError
	Pulse          = nodeloop.Pulse
	ReadInfo       = nodeloop.ReadInfo
	Reading        = nodeloop.Reading
	Revocation     = nodeloop.Revocation
	Status         = nodeloop.Status
)

// The loop's errors.
var (
	ErrOverloaded     = nodeloop.ErrOverloaded
	ErrUnknownOutcome = nodeloop.ErrUnknownOutcome
	ErrStopped        = nodeloop.ErrStopped
	ErrPoisoned       = nodeloop.ErrPoisoned
	ErrReplaced       = nodeloop.ErrReplaced
	ErrSessionLost    = nodeloop.ErrSessionLost
	ErrCompacted      = nodeloop.ErrCompacted
	ErrRemoved        = nodeloop.ErrRemoved
	ErrNoTransfer     = nodeloop.ErrNoTransfer
	ErrTooNew         = nodeloop.ErrTooNew
	ErrPassed         = nodeloop.ErrPassed
)

// Urgent reports whether a command is admitted before new work.
func Urgent(cmd core.Command) bool { return nodeloop.Urgent(cmd) }
