//go:build integration && linux

package conformance

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"testing"
)

// fields are the parts of a request that the proxy reads. A json.Number accepts both
// spellings of a 64-bit integer.
type fields struct {
	Secret  string
	Session struct{ ID json.Number }
	Request struct {
		Lane uint32
		N    json.Number
	}
	Lock   string
	Grant  json.Number
	WaitMs json.Number
}

// A ledger checks one client's calls against the rules for retries and lanes.
type ledger struct {
	bodies   map[string]string // by method and identity of the request
	lanes    map[string]*lane
	sessions map[json.Number]bool // that have acquired: whether they have ended
}

// A lane is the state of the newest request of one lane.
type lane struct {
	n         int64
	answered  bool // the acquire has a final answer
	cancelled bool // a Cancel was sent
	withdrawn bool // and has a final answer
}

func (l *lane) settled() bool { return l.n == 0 || l.withdrawn || l.answered && !l.cancelled }

func newLedger() ledger {
	return ledger{bodies: map[string]string{}, lanes: map[string]*lane{}, sessions: map[json.Number]bool{}}
}

func (l *ledger) laneOf(f fields) (state *lane, n int64) {
	key := fmt.Sprint(f.Session.ID, "/", f.Request.Lane)
	if l.lanes[key] == nil {
		l.lanes[key] = &lane{}
	}
	n, _ = f.Request.N.Int64() // the server refuses what is not a number
	return l.lanes[key], n
}

// request records a call, and returns the rule that it breaks.
func (l *ledger) request(c *call) error {
	f := c.fields
	if c.method == "EndSession" {
		l.sessions[f.Session.ID] = true
	}
	if !slices.Contains([]string{"OpenSession", "Acquire", "Cancel", "Release"}, c.method) {
		return nil
	}
	identity := fmt.Sprint(c.method, f.Secret, f.Session, f.Request, f.Grant)
	if first, resent := l.bodies[identity]; resent {
		if first != canonical(c.body) {
			return fmt.Errorf("the request was first sent as %s", first)
		}
		return nil
	}
	l.bodies[identity] = canonical(c.body)
	switch {
	case c.method == "OpenSession" && f.Secret == "":
		return errors.New("without the client's own secret, the call is not safe to retry")
	case c.method == "Acquire" && f.WaitMs != "" && f.WaitMs != "0":
		return errors.New("the server's timer ends with the connection; use waitForever and Cancel")
	case c.method == "Acquire" || c.method == "Cancel":
		return l.advance(c)
	}
	return nil
}

// canonical returns a request without the session's secret, which a frame may leave out.
func canonical(body []byte) string {
	var request map[string]any
	decoder := json.NewDecoder(bytes.NewReader(body))
	decoder.UseNumber()
	_ = decoder.Decode(&request) // the proxy reports malformed requests
	if session, ok := request["session"].(map[string]any); ok {
		delete(session, "secret")
	}
	return fmt.Sprint(request)
}

// advance records the first Acquire or Cancel with a request ID.
func (l *ledger) advance(c *call) error {
	if _, known := l.sessions[c.fields.Session.ID]; !known {
		l.sessions[c.fields.Session.ID] = false
	}
	state, n := l.laneOf(c.fields)
	previous := *state
	if n > state.n {
		*state = lane{n: n}
	}
	switch {
	case n > previous.n && !previous.settled():
		return fmt.Errorf("request %d of this lane has no final answer yet", previous.n)
	case c.method == "Cancel" && n < previous.n:
		return fmt.Errorf("the lane was already reused for request %d, so this frees nothing", previous.n)
	case c.method == "Cancel":
		state.cancelled = true
	}
	return nil
}

// response records a response that the client is about to receive.
func (l *ledger) response(c *call, res *response) {
	if res.kind() == "session-lost" {
		l.sessions[c.fields.Session.ID] = true
	}
	transient := res.status >= http.StatusBadGateway || res.kind() == "overloaded" || res.header.Get("Holdfast-Error-Outcome") == "unknown"
	if state, n := l.laneOf(c.fields); !transient && n == state.n {
		state.answered = state.answered || c.method == "Acquire"
		state.withdrawn = state.withdrawn || c.method == "Cancel"
	}
}

func TestLedgerFindsBrokenRules(t *testing.T) {
	type step struct {
		method string
		n      int
		lock   string
		res    *response
	}
	ok := &response{status: http.StatusOK}
	for name, c := range map[string]struct {
		steps []step
		valid bool
	}{
		"retry, then the next request": {[]step{{"Acquire", 1, "a", nil}, {"Acquire", 1, "a", ok}, {"Acquire", 2, "b", ok}}, true},
		"cancel, then the next":        {[]step{{"Acquire", 1, "a", nil}, {"Cancel", 1, "", ok}, {"Acquire", 2, "b", ok}}, true},
		"changed retry":                {[]step{{"Acquire", 1, "a", nil}, {"Acquire", 1, "b", ok}}, false},
		"new n for a retry":            {[]step{{"Acquire", 1, "a", unavailable}, {"Acquire", 2, "a", ok}}, false},
		"reuse during a cancel":        {[]step{{"Acquire", 1, "a", ok}, {"Cancel", 1, "", nil}, {"Acquire", 2, "b", ok}}, false},
		"cancel after reuse":           {[]step{{"Acquire", 1, "a", ok}, {"Acquire", 2, "b", ok}, {"Cancel", 1, "", ok}}, false},
	} {
		l := newLedger()
		var broken error
		for _, s := range c.steps {
			next := &call{method: s.method, body: fmt.Appendf(nil, `{"request":{"n":"%d"},"lock":%q}`, s.n, s.lock)}
			check(t, json.Unmarshal(next.body, &next.fields))
			broken = errors.Join(broken, l.request(next))
			if s.res != nil {
				l.response(next, s.res)
			}
		}
		if (broken == nil) != c.valid {
			t.Errorf("%s: got %v", name, broken)
		}
	}
}
