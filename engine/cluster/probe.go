package cluster

import (
	"context"
	"time"

	"connectrpc.com/connect"

	"holdfast/wire/holdfastv1"
)

// probeInterval is how long a stream may be quiet while a caller waits on it. A queued
// acquire or a watch is owed no prompt answer, so without a probe a frozen server or a
// swallowed connection would go unnoticed until the next keepalive, if there is one.
const probeInterval = 1500 * time.Millisecond

// probeFrame renews no session. Every release of the server answers it.
var probeFrame = &holdfastv1.ClientFrame{Body: &holdfastv1.ClientFrame_KeepAlives{KeepAlives: &holdfastv1.KeepAlivesRequest{}}}

// await registers a watch or unary call on the stream's connection until done is called.
func (st *stream) await() (done func()) {
	st.link.mu.Lock()
	defer st.link.mu.Unlock()
	st.readers++
	st.startProbing()
	return func() {
		st.link.mu.Lock()
		defer st.link.mu.Unlock()
		st.readers--
	}
}

// startProbing starts [stream.probe] unless it runs. link.mu is held.
func (st *stream) startProbing() {
	if !st.probing && st.ctx.Err() == nil {
		st.probing = true
		st.tasks.Go(st.probe)
	}
}

// probe makes the server owe an answer at intervals, so that the silence limit applies.
// It returns when no caller waits.
func (st *stream) probe() {
	for wait := probeInterval; wait > 0; {
		select {
		case <-time.After(wait):
		case <-st.ctx.Done():
			return
		}
		wait = st.probeIfQuiet()
		st.probeFirstConnection()
	}
}

// probeIfQuiet returns the time until the next probe may be due, or 0 if none will.
func (st *stream) probeIfQuiet() time.Duration {
	st.link.mu.Lock()
	defer st.link.mu.Unlock()
	if queued := len(st.sent) - st.owed; queued == 0 && st.readers == 0 {
		st.probing = false
		return 0
	}
	if st.owed > 0 {
		return probeInterval
	}
	if left := probeInterval - time.Since(st.since); left > 0 {
		return left
	}
	st.push(newCall(callProbe, nil, probeFrame))
	return probeInterval
}

// probeStall tells a slow server from a dead path: the answer to a probe needs neither
// the disk nor other members, and restarts the silence limit. It does so once, so that a
// server that answers nothing else is still left. link.mu is held.
func (st *stream) probeStall() {
	if !st.probed {
		st.probed = true
		st.push(newCall(callProbe, nil, probeFrame))
	}
}

// probeFirstConnection checks the connection of the watches and unary calls, if the
// stream's own messages have moved to a second one.
func (st *stream) probeFirstConnection() {
	l := st.link
	l.mu.Lock()
	readers := st.readers
	l.mu.Unlock()
	if readers == 0 || st.upgrade.second.Load() == nil || st.conn.http.Available() == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(st.ctx, firstSilence)
	defer cancel()
	_, err := st.conn.rpc.GetStatus(ctx, connect.NewRequest(&holdfastv1.GetStatusRequest{}))
	if err != nil && ctx.Err() == context.DeadlineExceeded {
		l.leave(st, errSilent, "")
	}
}
