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
	"strings"
	"sync"
	"testing"
	"time"

	"holdfast/internal/harness/proc"
)

// A hostCommand is a line to a host adapter. That process runs many hosts, each with its own
// client, so that hundreds of cases cost one start of each runtime.
//
//	open   create the host's client, and its Gate for Locks   opened
//	call   make the Call, whose work returns at once          calling, worked, and returned or skipped
//	query  run SQL on a connection of the pool of Gate        (no event)
//
// Gates have their default settings. Hosts with the same database URL share one pool. It has
// two connections, and a timeout that no test reaches.
type hostCommand struct {
	Op string `json:"op"`
	ID int    `json:"id"` // of the host

	Servers string   `json:"servers,omitempty"`
	TTLMs   int      `json:"ttlMs,omitempty"`
	Label   string   `json:"label,omitempty"`
	Gate    string   `json:"gate,omitempty"`  // the URL of an HTTP gate, PostgreSQL or MariaDB
	Locks   []string `json:"locks,omitempty"` // only a set takes more than the first

	Call   callKind `json:"call,omitempty"`
	WaitMs int      `json:"waitMs,omitempty"` // only a job may have none; an election ignores it
	SQL    string   `json:"sql,omitempty"`
}

// A callKind is a way to ask for a lock.
type callKind string

const (
	lockCall     callKind = "lock"
	jobCall      callKind = "job"      // runs once for a key
	electionCall callKind = "election" // resigns after one term
	oncePerCall  callKind = "once-per" // with a period of an hour
	setCall      callKind = "set"
)

const (
	poolSize = 2
	// hostWait is the explicit wait of every call.
	hostWait = 10 * time.Minute
	// withoutWait replaces it for jobs that are given none.
	withoutWait time.Duration = -1
)

// A host makes one call at a time.
type host interface {
	begin(callKind)
	// progress describes the latest call.
	progress() progress
	// runsIn returns the process of the latest call.
	runsIn() *proc.Process
}

// A progress is what has become of a call.
type progress struct {
	began bool
	works int // how often its work has run
	// result is "ok", "skipped", or "error: " and the error. It is empty until the call ends.
	result string
}

func (p progress) ended() bool { return p.result != "" }

// locksOf returns the members of the set that starts with a lock.
func locksOf(lock string) []string { return []string{lock, lock + "/second"} }

// A fleet has one host adapter for each language. It starts them on first use.
type fleet map[string]func() (*hostAdapter, error)

func newFleet(t *testing.T) fleet {
	f := fleet{}
	for _, l := range languages {
		if l.prepare != nil {
			check(t, l.prepare())
		}
		f[l.name] = sync.OnceValues(func() (*hostAdapter, error) { return startHostAdapter(t, l) })
	}
	return f
}

// open returns a host in the stage's language for the stage's lock. It has no session yet.
func (f fleet) open(s *stage, ttl time.Duration, label, gate string) host {
	if s.language.name == runCommand {
		return &commandHost{s: s, ttl: ttl, gate: gate}
	}
	adapter := must(f[s.language.name]())(s)
	h := adapter.newHost(s)
	// Go's Dial gives up after five seconds, which a busy machine can exceed.
	s.until("a client to open", func() bool {
		h.send(hostCommand{Op: "open", Servers: s.cluster.Endpoints(), TTLMs: int(ttl.Milliseconds()), Label: label, Gate: gate, Locks: locksOf(s.lock)})
		return s.result(h).result == "ok"
	})
	s.Cleanup(func() {
		if s.Failed() {
			s.Logf("the adapter's log of this lock:\n%s", adapter.logOf(s.lock))
		}
	})
	return h
}

// result waits until the host's latest call has ended.
func (s *stage) result(h host) progress {
	s.Helper()
	s.until("a call to end", func() bool { return h.progress().ended() })
	return h.progress()
}

type hostAdapter struct {
	process *proc.Process
	stderr  proc.Buffer

	writing sync.Mutex
	input   io.Writer

	mu    sync.Mutex
	hosts []progress // by ID
}

func startHostAdapter(t *testing.T, l language) (*hostAdapter, error) {
	a := &hostAdapter{}
	cmd := exec.Command(l.hosts[0], l.hosts[1:]...)
	cmd.Env, cmd.Stderr = slices.Concat(proc.Environ(), adapterEnv), &a.stderr
	process, input, output, err := proc.StartPiped(cmd)
	if err != nil {
		return nil, err
	}
	a.process, a.input = process, input
	t.Cleanup(func() {
		if !process.Running() {
			t.Errorf("the host adapter of %s has exited:\n%s", l.name, a.stderr.String())
		}
		process.Kill()
		input.Close()
		output.Close()
	})
	go a.read(output)
	return a, nil
}

func (a *hostAdapter) read(output io.Reader) {
	for lines := bufio.NewScanner(output); lines.Scan(); {
		var e event
		if err := json.Unmarshal(lines.Bytes(), &e); err != nil {
			fmt.Fprintf(&a.stderr, "not an event: %s\n", lines.Bytes())
			continue
		}
		a.record(e)
	}
}

func (a *hostAdapter) record(e event) {
	a.mu.Lock()
	defer a.mu.Unlock()
	p := &a.hosts[e.ID]
	switch {
	case e.Event == "calling":
		p.began = true
	case e.Event == "worked":
		p.works++
	case e.Event == "skipped" || e.Error == "Closed":
		p.result = "skipped"
	case e.Error != "":
		p.result = "error: " + e.Error + " " + e.Message
	default:
		p.result = "ok"
	}
}

func (a *hostAdapter) send(c hostCommand) error {
	a.writing.Lock()
	defer a.writing.Unlock()
	return json.NewEncoder(a.input).Encode(c)
}

func (a *hostAdapter) logOf(lock string) string {
	var log strings.Builder
	for line := range strings.Lines(a.stderr.String()) {
		if strings.Contains(line, lock) {
			log.WriteString(line)
		}
	}
	return log.String()
}

func (a *hostAdapter) newHost(s *stage) *clientHost {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.hosts = append(a.hosts, progress{})
	return &clientHost{s: s, adapter: a, id: len(a.hosts) - 1}
}

// A clientHost is one client in a host adapter.
type clientHost struct {
	s       *stage
	adapter *hostAdapter
	id      int
}

// send forgets the progress of the previous command, and sends the next.
func (h *clientHost) send(c hostCommand) {
	h.adapter.mu.Lock()
	h.adapter.hosts[h.id] = progress{}
	h.adapter.mu.Unlock()
	c.ID = h.id
	check(h.s, h.adapter.send(c))
}

func (h *clientHost) begin(kind callKind) {
	h.send(hostCommand{Op: "call", Call: kind, WaitMs: int(cmp.Or(h.s.hostWait, hostWait).Milliseconds())})
}

func (h *clientHost) runsIn() *proc.Process { return h.adapter.process }

func (h *clientHost) progress() progress {
	if !h.adapter.process.Running() {
		h.s.Fatal("the host adapter has exited")
	}
	h.adapter.mu.Lock()
	defer h.adapter.mu.Unlock()
	return h.adapter.hosts[h.id]
}
