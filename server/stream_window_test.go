package server

import (
	"testing"
	"time"

	"holdfast/server/internal/node"
	"holdfast/server/internal/service"
)

// TestAStreamFillsItsOwnConnectionFirst: what one client sends faster than the
// node answers must not take the room of others, nor memory without end.
func TestAStreamFillsItsOwnConnectionFirst(t *testing.T) {
	tongues(t, func(t *testing.T, w *world, open func(*world) *tongue) {
		s := open(w)
		id := s.opened("p", "a", drawSecret())
		blocked, release := make(chan struct{}), make(chan struct{})
		go w.node.View(t.Context(), true, func(Reading) { close(blocked); <-release })
		<-blocked // the loop
		const keepalives = 300_000
		ids := make([]uint64, keepalives)
		for i := range ids {
			ids[i] = id
		}
		frame := s.say(frameKeepAlive(ids...))
		inbox := func() int {
			return node.Queued(w.node)
		}
		w.until("the stream is full", func() bool { return inbox() >= service.MaxUnanswered })
		settled := time.NewTimer(200 * time.Millisecond)
		<-settled.C
		if n := inbox(); n > service.MaxUnanswered+2 {
			t.Errorf("%d requests of one stream wait in the inbox: want at most %d", n, service.MaxUnanswered+2)
		}
		close(release)
		for got := 0; got < keepalives; {
			got += len(s.answer(frame).GetKeepAlives().GetPulses())
		}
		// The session is unharmed, and so is the stream.
		s.answer(s.say(frameKeepAlive(id)))
		if w.gauge("holdfast_sessions_attached") == 0 {
			t.Error("the session has no voice any more")
		}
	})
}

// TestAStreamThatEndedSendsNothingOn: what a client sent before its stream
// ended must not come over the node all at once then.
func TestAStreamThatEndedSendsNothingOn(t *testing.T) {
	w := start(t)
	s := w.overConnect()
	id := s.opened("p", "a", drawSecret())
	blocked, release := make(chan struct{}), make(chan struct{})
	go w.node.View(t.Context(), true, func(Reading) { close(blocked); <-release })
	<-blocked // the loop
	ids := make([]uint64, 300_000)
	for i := range ids {
		ids[i] = id
	}
	s.say(frameKeepAlive(ids...))
	inbox := func() int {
		return node.Queued(w.node)
	}
	w.until("the stream is full", func() bool { return inbox() >= service.MaxUnanswered })
	w.service.Stop()
	w.until("the stream has ended", func() bool { return w.gauge("holdfast_streams") == 0 })
	if n := inbox(); n > service.MaxUnanswered+2 {
		t.Errorf("%d requests of a stream that ended wait in the inbox: want at most %d", n, service.MaxUnanswered+2)
	}
	close(release)
}
