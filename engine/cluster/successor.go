package cluster

import (
	"context"
	"errors"
	"math/rand/v2"
	"time"

	"connectrpc.com/connect"

	"holdfast/wire/holdfastv1"
)

// A frozen or partitioned leader closes no connection, and the silence limit is much
// longer than an election. So once a call has had no answer for successorDelay, the
// client asks another member who leads. A leader that is merely slow is not left.
const (
	successorDelay    = 900 * time.Millisecond
	successorInterval = 100 * time.Millisecond
)

var errSuperseded = errors.New("the server stopped answering and another member is now the leader")

// seekSuccessor starts that search, unless only keepalives are unanswered and no
// caller waits: their lease allows for the silence limit. link.mu is held.
func (st *stream) seekSuccessor() {
	if st.seeking || st.forwarded() {
		return
	}
	for _, p := range st.sent {
		if p.call != nil || st.readers > 0 {
			st.seeking = true
			st.tasks.Go(st.askOtherMembers)
			return
		}
	}
}

func (st *stream) askOtherMembers() {
	l := st.link
	for _, i := range rand.Perm(len(l.endpoints)) {
		if other := l.endpoints[i]; other != st.conn.addr && st.stalled() && st.learnsOfSuccessor(other) {
			l.leave(st, errSuperseded, other) // which leads, or redirects
		}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	st.seeking = false
}

func (st *stream) stalled() bool {
	st.link.mu.Lock()
	defer st.link.mu.Unlock()
	return st.ctx.Err() == nil && st.owed > 0 && time.Since(st.since) >= successorDelay
}

// learnsOfSuccessor polls a member while the stream is stalled.
func (st *stream) learnsOfSuccessor(endpoint string) bool {
	ctx, cancel := context.WithTimeout(st.ctx, maxAttempt)
	defer cancel()
	a := st.link.newAttempts(ctx)
	a.try(endpoint, minAttempt)
	c := a.finish()
	if c == nil {
		return false
	}
	defer c.close()
	for ours, theirs := st.conn.status, c.status; st.stalled(); {
		if leader := theirs.GetLeaderId(); leader != 0 && leader != ours.GetNodeId() && theirs.GetTerm() > ours.GetTerm() {
			return true
		}
		select {
		case <-time.After(successorInterval):
		case <-ctx.Done():
		}
		res, err := c.rpc.GetStatus(ctx, connect.NewRequest(&holdfastv1.GetStatusRequest{}))
		if err != nil {
			break
		}
		theirs = res.Msg
	}
	return false
}
