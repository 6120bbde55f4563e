//go:build integration

package modeltest

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// A history gives the same steps to both sides.
type history struct {
	clients *clients
	server  *server
	engine  *engine

	steps      []step
	transcript []string            // for each step, its answers and the lines of the state that it changed
	shown      map[string][]string // each lock's state, as last compared
	failure    string              // "" while the two sides agree
}

func newHistory(db *database) *history {
	c := &clients{}
	s := newServer(c)
	return &history{clients: c, server: s, engine: newEngine(db, c, s), shown: map[string][]string{}}
}

// take gives a step to both sides and compares them. It ignores a step that is impossible now.
func (h *history) take(s step) {
	if h.failure != "" || !h.clients.allow(s) || h.leavesOut(s) {
		return
	}
	h.steps = append(h.steps, s)
	h.transcript = append(h.transcript, s.String())
	compared := h.comparedPart(s)
	h.clients.send(s)
	h.engine.reapBefore(s)
	want, wantWoken := h.server.take(s)
	got, gotWoken := h.engine.take(s)
	wantLines := h.answerLines(compared(want), wantWoken)
	if !h.agree("answers", wantLines, h.answerLines(compared(got), gotWoken)) {
		return
	}
	h.note(wantLines...)
	h.note(h.server.justForgotten...)
	h.clients.receive(s, want)
	for id, a := range wantWoken {
		h.clients.call(id).learn(a)
	}
	h.compareLocks(false)
}

func (h *history) answerLines(a answer, woken map[requestID]answer) (lines []string) {
	if a != (answer{}) {
		lines = append(lines, "=> "+a.String())
	}
	for _, r := range h.clients.calls {
		if a, found := woken[r.id]; found {
			lines = append(lines, fmt.Sprintf("waiter %v => %v", r.id, a))
		}
	}
	return lines
}

// compareLocks compares the states. Reading the engine's is slow, so a lock that has not changed on
// the server waits for its next change, or for the end of the history.
func (h *history) compareLocks(atEnd bool) {
	for _, lock := range locks {
		onServer, onEngine := h.server.names, h.engine.names[lock]
		want := onServer.lines(h.server.trimAttempts(h.server.view(lock), onServer))
		if !atEnd && slices.Equal(want, h.shown[lock]) {
			continue
		}
		got := onEngine.lines(h.server.trimAttempts(h.engine.view(lock), onEngine))
		if !h.agree("states of lock "+lock, want, got) {
			return
		}
		for _, line := range want {
			if !slices.Contains(h.shown[lock], line) {
				h.note(lock + ": " + line)
			}
		}
		h.shown[lock] = want
		h.noteOtherLimits(lock)
	}
}

// noteOtherLimits shows in the transcript which waiters have another limit than the holders.
func (h *history) noteOtherLimits(lock string) {
	v := h.server.view(lock)
	for _, id := range v.queue {
		if max(h.clients.call(id).limit, 1) != max(v.limit, 1) {
			h.note(fmt.Sprintf("%s: %v waits for the limit to change", lock, id))
		}
	}
}

// agree reports whether the history can go on, and otherwise records its failure.
func (h *history) agree(subject string, server, engine []string) bool {
	if err := h.engine.db.err; err != nil {
		h.failure = cmp.Or(h.failure, "The engine has failed: "+err.Error())
	} else if !slices.Equal(server, engine) {
		h.failure = cmp.Or(h.failure, fmt.Sprintf("The %s differ.\nServer:%s\nEngine:%s", subject, marked(server, engine), marked(engine, server)))
	}
	return h.failure == ""
}

// marked lists the lines, and marks those that the other side lacks.
func marked(lines, other []string) (text string) {
	for _, line := range lines {
		text += fmt.Sprintf("\n  %1s %s", when(!slices.Contains(other, line), "!"), line)
	}
	return cmp.Or(text, " nothing")
}

func (h *history) note(lines ...string) {
	for _, line := range lines {
		h.transcript[len(h.transcript)-1] += "\n      " + line
	}
}

func (h *history) String() string {
	var b strings.Builder
	for i, entry := range h.transcript {
		fmt.Fprintf(&b, "%3d %s\n", i+1, entry)
	}
	return b.String() + h.failure
}

// shorten removes steps from a failed history for as long as it still fails.
func shorten(db *database, h *history) *history {
	for _, size := range []int{32, 16, 8, 4, 2, 1} {
		for end := len(h.steps); end >= size; end = min(end-size, len(h.steps)) {
			shorter := newHistory(db)
			for _, s := range slices.Concat(h.steps[:end-size], h.steps[end:]) {
				shorter.take(s)
			}
			shorter.compareLocks(true)
			if shorter.failure != "" {
				h = shorter
			}
		}
	}
	return h
}
