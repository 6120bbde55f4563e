package sim

import (
	"encoding/binary"
	"fmt"
	"io"
	"math/rand/v2"
	"runtime"
	"strings"
	"time"

	"holdfast/sim/internal/check"
	"holdfast/sim/internal/spec"
	"holdfast/sim/internal/workload"
)

// Result is what became of a world.
type Result struct {
	Setup Setup
	// Hash is of the whole transcript.
	Hash [32]byte
	// Violations are what the checkers objected to; only the first is
	// certain to be no consequence of another.
	Violations []Violation
	// Injected counts the faults that happened.
	Injected [spec.NumFaults]int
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
	w.play()
	return w.result()
}

// Try is [Run], in which a panic is a violation.
func Try(s Setup, out io.Writer) Result {
	w := newSimulation(s, out)
	func() {
		defer func() {
			if p := recover(); p != nil {
				w.Violate(Panicked, "%v%s", p, frames())
			}
		}()
		w.play()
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

// Jitter is what crypto/rand.Reader must be for a world of that seed (see
// [Run]): the same bytes as testing/cryptotest gives in tests, so that a seed is
// the same world in both.
func Jitter(seed uint64) io.Reader {
	var key [32]byte
	binary.LittleEndian.PutUint64(key[:], seed)
	return rand.NewChaCha8(key)
}

// A simulation is a workload with its checkers.
type simulation struct {
	*workload.Workload
	given   Setup
	checker *check.Checker
}

func newSimulation(s Setup, out io.Writer) *simulation {
	w := workload.New(s, out)
	return &simulation{w, s, check.Attach(w)}
}

// live lets everything happen.
func (w *simulation) play() {
	w.Start()
	w.Logf("%v", w.given)
	w.checker.Start()
	w.ScheduleFaults()
	end := w.Faulty + w.Calm
	if w.Until > 0 {
		end = min(end, w.Until)
	}
	w.RunUntil(min(end, w.Faulty))
	if end > w.Faulty && !w.Stopped {
		w.Heal()
		w.RunUntil(end)
	}
	if end == w.Faulty+w.Calm {
		w.checker.Finish()
	}
}

func (w *simulation) result() Result {
	r := Result{
		Setup: w.given, Violations: w.Violations, Injected: w.Injected, Events: w.FaultNumber, Virtual: w.Now, Steps: w.Steps, Lines: w.Lines,
		Met: w.Reached, Counts: w.Counts,
	}
	w.Sum.Sum(r.Hash[:0])
	return r
}
