//go:build integration && linux

package conformance

import (
	"bufio"
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"holdfast/fence"
	"holdfast/internal/harness/proc"
)

// A command is a line to an adapter, whose arguments are its TTL in milliseconds and its
// label. Addresses and credentials are in the usual environment variables.
//
//	acquire   take Lock, or the set Locks, and enter the block   granted or failed
//	job       acquire with the run-once call, for OnceFor        granted, skipped or failed
//	campaign  join the election Lock, with Value                 granted, in each term
//	abandon   interrupt the acquire, in the language's own way   (no event of its own)
//	check     check the grant                                    checked
//	await     wait in the block until the lock is lost           awaited
//	write     run SQL through the acquire's first gate           written
//	release   leave the block, or resign and leave the election  released
//	drop      forget a handle, and collect garbage               dropped
//	lose      have the test double take the lock away            (no event of its own)
//	inspect   read Lock                                          inspected
//	hog       occupy the shared thread pools for WaitMs          hogged, at the start
//	shutdown  close the client, and keep serving commands        closed
//	close     close the client and exit                          (the process exits)
//
// A set supports only abandon and release. An adapter first prints "ready". It prints
// "lost" when the client signals a loss. The Go adapter also prints "queued" when the client
// learns that the acquire of a single lock is queued. With HOLDFAST_TEST_DOUBLE=1, an adapter
// uses its client's test double. HOLDFAST_TEST_GRACE_MS sets the grace of a shutdown, except in Go.
// With the result of engineVariables, a client keeps its locks in PostgreSQL. An adapter ends with its input.
type command struct {
	Op string `json:"op"`
	ID int    `json:"id"` // of the acquire that the command belongs to

	Lock        string   `json:"lock"`
	Locks       []string `json:"locks,omitempty"`
	WaitMs      *int     `json:"waitMs,omitempty"` // nil: no limit
	Shared      bool     `json:"shared,omitempty"`
	Limit       uint32   `json:"limit,omitempty"`
	Value       string   `json:"value,omitempty"`
	LockDelayMs int      `json:"lockDelayMs,omitempty"`
	OncePerMs   int      `json:"oncePerMs,omitempty"`
	OnceFor     string   `json:"onceFor,omitempty"`
	RememberMs  int      `json:"rememberMs,omitempty"`
	RetryFailed bool     `json:"retryFailed,omitempty"`
	MaxHoldMs   int      `json:"maxHoldMs,omitempty"`
	Arm         []string `json:"arm,omitempty"` // URLs of PostgreSQL databases and HTTP gates
	// Abandonable announces an abandon. Python can interrupt only its main thread.
	Abandonable bool `json:"abandonable,omitempty"`
	// Handle acquires without a block. A client with threads releases on another one.
	Handle bool `json:"handle,omitempty"`
	// Function makes the Go adapter, which otherwise uses handles, call Run, with the wait as an option.
	Function bool `json:"function,omitempty"`
	// Daemon runs the block where it does not keep the process alive. Only Python's would.
	Daemon bool `json:"daemon,omitempty"`

	Operation string `json:"operation,omitempty"` // check: also derive this idempotency key
	SQL       string `json:"sql,omitempty"`
	// Unchecked writes with the token's text, so that only the database can refuse.
	Unchecked bool `json:"unchecked,omitempty"`
	Fail      bool `json:"fail,omitempty"` // release: leave the block with an error of kind WorkFailed
	Exit      bool `json:"exit,omitempty"` // release: call the language's exit function with 0
}

// An event is a line from an adapter.
type event struct {
	Event  string   `json:"event"`
	ID     int      `json:"id"`
	Tokens []string `json:"tokens,omitempty"` // granted: in the order of Locks

	TokenNumber string   `json:"tokenNumber,omitempty"` // granted
	Holders     []string `json:"holders,omitempty"`     // inspected, or failed as Busy: their labels
	Value       string   `json:"value,omitempty"`
	Waiters     int      `json:"waiters,omitempty"`

	Error   string `json:"error,omitempty"`  // the Python name of the error's class, or Abandoned
	Detail  string `json:"detail,omitempty"` // the cause of a loss, the kind of a refusal, or the earlier run's outcome
	Message string `json:"message,omitempty"`

	RemainingMs float64 `json:"remainingMs,omitempty"`
	Contended   bool    `json:"contended,omitempty"`
	Key         string  `json:"key,omitempty"`
}

// An actor is a running adapter, and so one client.
type actor struct {
	s       *stage
	label   string
	ttl     time.Duration
	proxy   *proxy // nil if the client connects directly
	process *proc.Process
	input   io.WriteCloser
	stderr  proc.Buffer
	// leavesSession is set if the client may leave a session to expire.
	leavesSession bool

	mu       sync.Mutex
	requests []*request // by ID
}

// A request is one acquire of an actor, and then its grant.
type request struct {
	*actor
	id      int
	lock    string
	tokens  []fence.Token
	replies chan event
	losses  chan event
	queued  chan event
}

var labels atomic.Int64

// start starts a client of the stage's cluster, behind a proxy if it uses the JSON API.
func (s *stage) start(ttl time.Duration) *actor {
	switch {
	case s.language.double:
		return s.startWith(ttl, nil, "HOLDFAST_TEST_DOUBLE=1")
	case s.engine != nil:
		return s.startWith(ttl, nil, engineVariables(s.engine.address)...)
	case !s.language.json:
		return s.startWith(ttl, nil, "HOLDFAST_SERVER="+s.cluster.Endpoints())
	}
	p := newProxy(s, "127.0.0.1")
	return s.startWith(ttl, p, "HOLDFAST_SERVER="+strings.Join(p.addrs, ","))
}

func (s *stage) startWith(ttl time.Duration, p *proxy, env ...string) *actor {
	a := &actor{s: s, label: fmt.Sprint(s.language.name, "-", labels.Add(1)), ttl: ttl, proxy: p}
	args := slices.Concat(s.wrapper, s.language.command, []string{strconv.FormatInt(ttl.Milliseconds(), 10), a.label})
	cmd := exec.Command(args[0], args[1:]...)
	cmd.Env = slices.Concat(proc.Environ(), env, adapterEnv)
	cmd.Stderr = &a.stderr
	process, input, output, err := proc.StartPiped(cmd)
	check(s, err)
	a.process, a.input = process, input
	s.Cleanup(func() {
		process.Kill()
		input.Close()
		output.Close()
		if s.Failed() && !s.omitsLogs {
			s.Logf("standard error of %s:\n%s", a.label, a.stderr.String())
		}
	})
	ready := make(chan event, 1)
	go a.read(output, ready)
	a.receive(ready, "ready")
	s.started()
	s.actors = append(s.actors, a)
	return a
}

// route returns addresses for a scenario that injects no faults: those of the servers, or
// those of a proxy, which forces the fallback.
func (s *stage) route() string {
	if s.language.unary {
		return strings.Join(newProxy(s, "127.0.0.1").addrs, ",")
	}
	return s.cluster.Endpoints()
}

// read passes each event to its request.
func (a *actor) read(output io.Reader, ready chan<- event) {
	for lines := bufio.NewScanner(output); lines.Scan(); {
		var e event
		if err := json.Unmarshal(lines.Bytes(), &e); err != nil {
			fmt.Fprintf(&a.stderr, "not an event: %s\n", lines.Bytes())
			continue
		}
		switch e.Event {
		case "ready":
			ready <- e
		case "lost":
			a.request(e.ID).losses <- e
		case "queued":
			a.request(e.ID).queued <- e
		default:
			a.request(e.ID).replies <- e
		}
	}
}

func (a *actor) request(id int) *request {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.requests[id]
}

func (a *actor) send(c command) {
	a.s.Helper()
	check(a.s, json.NewEncoder(a.input).Encode(c))
}

// receive returns the next event, which must have one of the names.
func (a *actor) receive(events <-chan event, names ...string) (e event) {
	a.s.Helper()
	select {
	case e = <-events:
		if !slices.Contains(names, e.Event) {
			a.s.Fatalf("%s sent %+v, want %q", a.label, e, names)
		}
	case <-a.process.Done():
		a.s.Fatalf("%s exited (%v) instead of sending %q", a.label, a.process.Wait(), names)
	case <-time.After(patience):
		a.s.Fatalf("%s did not send %q", a.label, names)
	}
	return e
}

// begin starts an acquire, or another command with its own ID, by default for the stage's lock.
func (a *actor) begin(c command) *request {
	a.s.Helper()
	c.Lock = cmp.Or(c.Lock, a.s.lock)
	return a.beginExactly(c)
}

func (a *actor) beginExactly(c command) *request {
	a.s.Helper()
	a.mu.Lock()
	r := &request{
		actor: a, id: len(a.requests), lock: c.Lock,
		replies: make(chan event, 4), losses: make(chan event, 4), queued: make(chan event, 1),
	}
	a.requests = append(a.requests, r)
	a.mu.Unlock()
	c.Op, c.ID = cmp.Or(c.Op, "acquire"), r.id
	a.send(c)
	return r
}

// hold acquires a lock. A client gives up opening its session after five seconds, which
// a busy machine can exceed, so hold tries again unless a fault in an Acquire may be the cause.
func (a *actor) hold(c command) *request {
	a.s.Helper()
	for tries := 1; ; tries++ {
		r := a.begin(c)
		e := r.outcome()
		if e.Event == "granted" {
			return r
		}
		if e.Error != "Unavailable" || tries == 3 || a.proxy != nil && a.proxy.hasRules() && len(a.proxy.seen("Acquire")) > 0 {
			a.s.Fatalf("%s could not acquire %q: %+v", a.label, r.lock, e)
		}
	}
}

// anchor holds another lock. Without one the idle session would end, and with it
// whatever the client has leaked.
func (a *actor) anchor() *request {
	a.s.Helper()
	return a.hold(command{Lock: a.s.lock + "/" + a.label})
}

// queue starts an acquire and waits until it is in the lock's queue.
func (a *actor) queue(c command) *request {
	a.s.Helper()
	r := a.begin(c)
	a.s.until(a.label+" to queue", func() bool {
		r.pending()
		return slices.Contains(a.s.waiters(r.lock), a.label)
	})
	return r
}

func (a *actor) inspect() event {
	a.s.Helper()
	e := a.receive(a.begin(command{Op: "inspect"}).replies, "inspected")
	a.s.wantError(e, "")
	return e
}

// awaitLog waits until the client's standard error names the stage's lock.
func (a *actor) awaitLog() {
	a.s.Helper()
	a.s.until(a.label+" to log a warning", func() bool { return strings.Contains(a.stderr.String(), a.s.lock) })
}

func (a *actor) pause()  { check(a.s, a.process.Pause(a.s.ctx)) }
func (a *actor) resume() { check(a.s, a.process.Resume()) }

// finish checks that the client has leaked nothing, and that it closes its session.
func (a *actor) finish() {
	if a.proxy != nil {
		a.proxy.heal()
		a.proxy.checkTransport()
	}
	a.s.until(a.label+" to hold and await nothing", func() bool {
		for _, session := range a.s.sessions(a.label) {
			if len(session.Holds)+len(session.WaitsFor) > 0 {
				return false
			}
		}
		return true
	})
	a.send(command{Op: "close"})
	a.input.Close()
	check(a.s, a.process.WaitOrKill(patience))
	check(a.s, a.process.Wait())
	if a.leavesSession && a.ttl == quietTTL {
		return // it would take an hour to expire
	}
	a.s.until("the session of "+a.label+" to end", func() bool { return len(a.s.sessions(a.label)) == 0 })
	if a.proxy != nil && a.ttl >= longTTL && !a.leavesSession {
		a.proxy.checkSessionsEnded()
	}
}
