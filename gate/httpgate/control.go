package httpgate

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"time"

	"holdfast/fence"
	"holdfast/gate/door"
)

// ErrNoGate is wrapped by [Remote.Show] and [Remote.Move] if the server has no
// [Control], or none for the lock.
var ErrNoGate = errors.New("there is no gate")

// ControlPath is where [Remote] looks for a [Control].
const ControlPath = "/.well-known/fencing/gate"

// A stateJSON is what a gate remembers, as it travels.
type stateJSON struct {
	Gate   string     `json:"gate"`
	Lock   string     `json:"lock"`
	Slots  uint32     `json:"slots"`
	Shared bool       `json:"shared"`
	Active string     `json:"active_domain"`
	Marks  []markJSON `json:"marks"`
}

type markJSON struct {
	Token    string    `json:"token"`
	RaisedAt time.Time `json:"raised_at"`
	RaisedBy string    `json:"raised_by"`
}

// A moveJSON is a [fence.Move], as it travels.
type moveJSON struct {
	From     string   `json:"from_domain"`
	Expected []string `json:"expected"`
	To       string   `json:"to_domain"`
	Token    string   `json:"token"`
}

// Control returns a handler that lets operators inspect gates (GET) and move them to
// another lock service (POST). [Remote.Show] and [Remote.Move] call it. If there are
// several Doors, the lock query parameter selects one.
//
// It performs no authentication. Serve it only where access is restricted to
// operators, such as a Unix socket in a private directory, and never alongside the
// API.
func Control(doors ...*door.Door) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		d := doorFor(doors, r.URL.Query().Get("lock"))
		switch {
		case d == nil:
			http.Error(w, noDoor, http.StatusNotFound)
		case r.Method == http.MethodGet:
			show(w, r, d)
		case r.Method == http.MethodPost:
			move(w, r, d)
		default:
			w.Header().Set("Allow", "GET, POST")
			http.Error(w, "GET shows a gate, POST moves it", http.StatusMethodNotAllowed)
		}
	})
}

func show(w http.ResponseWriter, r *http.Request, d *door.Door) {
	s, err := d.Show(r.Context())
	if err != nil {
		refuse(w, d, err)
		return
	}
	out := stateJSON{Gate: s.Guard.Gate, Lock: s.Guard.Lock, Slots: s.Guard.Slots, Shared: s.Guard.Shared, Active: s.Active.String()}
	for _, m := range s.Marks {
		out.Marks = append(out.Marks, markJSON{m.Token.String(), m.RaisedAt, m.RaisedBy})
	}
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(out) // nobody is left to tell
}

func move(w http.ResponseWriter, r *http.Request, d *door.Door) {
	var in moveJSON
	err := json.NewDecoder(io.LimitReader(r.Body, maxProblem)).Decode(&in)
	m := fence.Move{}
	if err == nil {
		m, err = in.move()
	}
	if err != nil {
		refuse(w, d, fmt.Errorf("%w: invalid move request: %w", fence.ErrMalformed, err))
		return
	}
	if err := d.Move(r.Context(), m); err != nil {
		refuse(w, d, err)
		return
	}
	w.WriteHeader(http.StatusNoContent)
}

func (in moveJSON) move() (m fence.Move, err error) {
	if m.From, err = fence.ParseDomain(in.From); err != nil {
		return m, err
	}
	if m.To, err = fence.ParseDomain(in.To); err != nil {
		return m, err
	}
	for _, text := range in.Expected {
		t, err := fence.ParseToken(text)
		if err != nil {
			return m, err
		}
		m.Expected = append(m.Expected, t)
	}
	m.Token, err = fence.ParseToken(in.Token)
	return m, err
}

// Show returns the gate's marks and active domain. The URL must be that of a server
// with a [Control].
func (g *Remote) Show(ctx context.Context) (fence.State, error) {
	resp, err := g.operate(ctx, http.MethodGet, nil)
	if err != nil {
		return fence.State{}, err
	}
	defer resp.Body.Close()
	var in stateJSON
	err = json.NewDecoder(resp.Body).Decode(&in)
	if err == nil {
		var s fence.State
		if s, err = in.state(); err == nil {
			return s, nil
		}
	}
	return fence.State{}, fmt.Errorf("gate %s: invalid state in response: %w", g.guard.Gate, err)
}

func (in stateJSON) state() (s fence.State, err error) {
	s.Guard = fence.Guard{Gate: in.Gate, Lock: in.Lock, Slots: in.Slots, Shared: in.Shared}
	if s.Active, err = fence.ParseDomain(in.Active); err != nil {
		return s, err
	}
	for _, m := range in.Marks {
		t, err := fence.ParseToken(m.Token)
		if err != nil {
			return s, err
		}
		s.Marks = append(s.Marks, fence.Mark{Token: t, RaisedAt: m.RaisedAt, RaisedBy: m.RaisedBy})
	}
	return s, nil
}

// Move changes the active domain (see [fence.Move]). The URL must be that of a server
// with a [Control].
func (g *Remote) Move(ctx context.Context, m fence.Move) error {
	if err := g.check(ctx, m.Token, fence.ToMove); err != nil {
		return err
	}
	out := moveJSON{From: m.From.String(), To: m.To.String(), Token: m.Token.String()}
	for _, t := range m.Expected {
		out.Expected = append(out.Expected, t.String())
	}
	text, err := json.Marshal(out)
	if err != nil {
		return err
	}
	resp, err := g.operate(ctx, http.MethodPost, text)
	if refused, ok := errors.AsType[*fence.MoveError](err); ok {
		refused.Move = m
	}
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if err := confirmed(resp); err != nil {
		return fmt.Errorf("gate %s: not moved at %s: %w", g.guard.Gate, g.control.Redacted(), err)
	}
	return nil
}

func (g *Remote) operate(ctx context.Context, method string, body []byte) (*http.Response, error) {
	req, err := http.NewRequestWithContext(ctx, method, g.control.String()+"?"+url.Values{"lock": {g.guard.Lock}}.Encode(), bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	resp, err := g.client.Do(req)
	if err != nil {
		return nil, fmt.Errorf("gate %s: %w", g.guard.Gate, err)
	}
	if err := Refusal(resp); err != nil {
		resp.Body.Close()
		return nil, err
	}
	if resp.StatusCode >= http.StatusMultipleChoices {
		defer resp.Body.Close()
		text, _ := io.ReadAll(io.LimitReader(resp.Body, 200))
		err := fmt.Errorf("gate %s: %s from %s: %q: is httpgate.Control served there?", g.guard.Gate, resp.Status, g.control.Redacted(), text)
		if resp.StatusCode == http.StatusNotFound {
			err = fmt.Errorf("%w: %w", ErrNoGate, err)
		}
		return nil, err
	}
	return resp, nil
}
