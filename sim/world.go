package sim

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"hash"
	"holdfast/server/core"
	"holdfast/server/replica"
	"io"
	"math/rand/v2"
	"runtime"
	"slices"
	"sort"
	"strings"
	"time"
)

// A world runs servers in virtual time, in one goroutine. Time passes only between events.
type world struct {
	Setup // its Seed includes the variant
	*trace
	obs worldObserver

	now    time.Duration // true time, unlike the clocks of processes
	events []event       // the next one last
	steps  uint64        // events that have run
	net    network
	rng    *rand.Rand // for restart delays

	servers     []*server
	strays      []*server // old members that still run after a restore
	lastID      uint64    // the latest member ID
	incarnation uint64    // raised by each restore

	ordinal int  // number of the latest scheduled fault
	calm    bool // the faults have ended
	undo    []func()
	// drainGrace is how long slow drains may delay an expiry.
	drainGrace time.Duration
}

// worldObserver has the hooks by which checkers follow the servers. All must be set.
type worldObserver struct {
	Applied           func(*server, replica.Applied)
	Installed         func(*server)               // a snapshot from the leader
	Elected           func(*server, replica.Role) // it begins to serve
	Proposing         func(*server, core.Command) // a command of its lease machine
	KeepaliveRead     func(core.SessionID)
	KeepaliveAnswered func(*server, message)
	Forwarding        func(*server, message)
	Sending           func(*server)          // a Raft message
	Delivered         func(from, to *server) // a Raft message
	Silenced          func(*server)          // by a stalled disk
	Killed            func(*server)          // its process is ending, and peers will notice
	Died              func(*server)          // in any way
	Misreported       func(leader, follower *server)
	Stuttering        func(*server) (beforePause func())
	Appending         func(*disk, job)
	SpaceMeasured     func(*disk)
	SnapshotWritten   func(d *disk, index uint64)
}

// A trace records a run: its transcript, statistics and violations. It is the only
// part of a world to which checkers write.
type trace struct {
	violations []Violation
	stopped    bool // by a violation
	met        map[Situation]int
	injected   [faults]int
	counts     Counts
	lines      int
	sum        hash.Hash // of the transcript

	clock *time.Duration
	line  bytes.Buffer
	out   io.Writer // may be nil
	names map[core.SessionID]int
}

// A simulation is a workload with its checkers.
type simulation struct {
	*workload
	given Setup
	judge *judge
}

func newSimulation(s Setup, out io.Writer) *simulation {
	w := newWorkload(s, out)
	return &simulation{w, s, newJudge(w)}
}

// Result is what became of a world.
type Result struct {
	Setup Setup
	// Hash is of the whole transcript.
	Hash [32]byte
	// Violations are what the checkers objected to; only the first is
	// certain to be no consequence of another.
	Violations []Violation
	// Injected counts the faults that happened.
	Injected [faults]int
	// Events is the ordinal of the last fault that happened by itself.
	Events int
	// Virtual is how much time passed, Steps how many events, and Lines how
	// long the transcript is.
	Virtual time.Duration
	Steps   uint64
	Lines   int
	// Met are the named situations that occurred, with how often.
	Met map[Situation]int
	// Counts are the grants, writes and so on.
	Counts Counts
}

// Run lets one world happen. It is single-threaded and deterministic if
// crypto/rand.Reader is: raft draws its election jitter there. The caller
// seeds it for each world (testing/cryptotest in tests), and runs one world
// at a time in its process. The transcript goes to out, if not nil.
func Run(s Setup, out io.Writer) Result {
	w := newSimulation(s, out)
	w.live()
	return w.result()
}

// Try is [Run], in which a panic is a violation.
func Try(s Setup, out io.Writer) Result {
	w := newSimulation(s, out)
	func() {
		defer func() {
			if p := recover(); p != nil {
				w.object(Panicked, "%v%s", p, frames())
			}
		}()
		w.live()
	}()
	return w.result()
}

// frames are the places of this module on the stack, without what differs from
// run to run.
func frames() string {
	var text strings.Builder
	pcs := make([]uintptr, 64)
	all := runtime.CallersFrames(pcs[:runtime.Callers(3, pcs)])
	for more := true; more; {
		var f runtime.Frame
		f, more = all.Next()
		if strings.HasPrefix(f.Function, "holdfast/") {
			fmt.Fprintf(&text, "; %s line %d", f.Function, f.Line)
		}
	}
	return text.String()
}

// newWorld returns a world without servers. The transcript goes to out, if not nil.
func newWorld(s Setup, out io.Writer) *world {
	s.Seed += s.Variant * 0x9e3779b97f4a7c15 // far from the seeds that people try
	w := &world{Setup: s, rng: stream(s.Seed, "faults"), incarnation: 1}
	w.trace = &trace{met: map[Situation]int{}, sum: sha256.New(), clock: &w.now, out: out, names: map[core.SessionID]int{}}
	w.net = network{w: w, rng: stream(s.Seed, "network"), links: map[link]*line{}}
	return w
}

// live lets everything happen.
func (w *simulation) live() {
	w.build()
	w.say("%v", w.given)
	w.judge.watchOffice()
	w.planFaults()
	end := w.Faulty + w.Calm
	if w.Until > 0 {
		end = min(end, w.Until)
	}
	w.run(min(end, w.Faulty))
	if end > w.Faulty && !w.stopped {
		w.heal()
		w.run(end)
	}
	if end == w.Faulty+w.Calm {
		w.judge.end()
	}
}

func (w *simulation) result() Result {
	r := Result{
		Setup: w.given, Violations: w.violations, Injected: w.injected, Events: w.ordinal, Virtual: w.now, Steps: w.steps, Lines: w.lines,
		Met: w.met, Counts: w.counts,
	}
	w.sum.Sum(r.Hash[:0])
	return r
}

// mostSteps is how many events a world has at most: one that has more turns
// in circles.
const mostSteps = 5_000_000

// run lets everything happen until an instant.
func (w *world) run(until time.Duration) {
	for !w.stopped && len(w.events) > 0 {
		last := len(w.events) - 1
		e := w.events[last]
		if e.at > until {
			break
		}
		w.now, w.events = e.at, w.events[:last]
		w.steps++
		if w.steps > mostSteps {
			w.object(NoRest, "%d events happened by %v", w.steps, w.now)
			return
		}
		e.do()
	}
	if !w.stopped {
		w.now = until
	}
}

// after schedules do in d of true time. Events at one instant run in the order of scheduling.
func (w *world) after(d time.Duration, do func()) {
	at := w.now + max(d, 0)
	i := sort.Search(len(w.events), func(i int) bool { return w.events[i].at <= at })
	w.events = slices.Insert(w.events, i, event{at, do})
}

// say adds a line to the transcript.
func (t *trace) say(format string, args ...any) {
	t.lines++
	t.line.Reset()
	fmt.Fprintf(&t.line, "%12d ", t.clock.Microseconds())
	fmt.Fprintf(&t.line, format, args...)
	t.line.WriteByte('\n')
	t.sum.Write(t.line.Bytes())
	if t.out != nil {
		t.out.Write(t.line.Bytes())
	}
}

// object records a violation, which stops the run.
func (t *trace) object(p Property, format string, args ...any) {
	v := Violation{Property: p, At: *t.clock, Why: fmt.Sprintf(format, args...)}
	t.say("VIOLATION %s: %s", v.Property.Text(), v.Why)
	t.violations, t.stopped = append(t.violations, v), true
}

// meet counts a situation.
func (t *trace) meet(s Situation) { t.met[s]++ }

// short returns the small number that stands for a session in the transcript.
func (t *trace) short(id core.SessionID) int {
	if t.names[id] == 0 {
		n := len(t.names) + 1
		t.names[id] = n
	}
	return t.names[id]
}

// inject counts a fault and notes it.
func (w *world) inject(f Fault, format string, args ...any) {
	w.injected[f]++
	w.say(fmt.Sprintf("fault %d, ", w.ordinal)+f.String()+": "+format, args...)
}

type event struct {
	at time.Duration
	do func()
}

// without returns a copy of list without x, so that loops over list are not disturbed.
func without[T comparable](list []T, x T) []T {
	return slices.DeleteFunc(slices.Clone(list), func(o T) bool { return o == x })
}
