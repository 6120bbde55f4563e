package runcmd

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"holdfast"
	"holdfast/cmd/internal/cli/exit"
	"holdfast/cmd/internal/cli/gateopen"
	"holdfast/fence"
	"holdfast/internal/base/arming"
	"holdfast/internal/testkit/testutil"
)

// A restart of the gate sent each queued run to the end of the queue.
func TestFirstGrantIsKeptThroughABriefFailure(t *testing.T) {
	for name, c := range map[string]struct {
		flags    string
		obstacle arming.Obstacle
		lasts    time.Duration
		keeps    bool
	}{
		"a restart":           {"--wait=1m", arming.Unreachable, time.Second, true},
		"no limit":            {"", arming.Unreachable, time.Second, true},
		"a database":          {"--wait=1m", arming.StoreDown, time.Second, true},
		"the longest restart": {"--wait=1m", arming.Unreachable, 5 * time.Second, true},
		"a longer outage":     {"--wait=1m", arming.Unreachable, 5*time.Second + time.Millisecond, false},
		"a key":               {"--wait=1m --once-for=k", arming.Unreachable, time.Second, false},
	} {
		inWorld(t, name, func(w *world) {
			w.blockGate(c.obstacle, c.lasts)
			w.run(c.flags, exit.OK, "still trying")
			if kept := !slices.Contains(w.steps[1:], "acquire"); kept != c.keeps {
				w.Errorf("got the steps %q", strings.Join(w.steps, " "))
			}
		})
	}
}

// A failingGate reports each attempt as unreachable, after a delay.
type failingGate struct {
	gateopen.Gate
	delay time.Duration
}

func (g failingGate) Arm(ctx context.Context, _ fence.Token) error {
	<-time.After(g.delay)
	arming.Report(ctx, arming.Unreachable)
	return errors.New("no route")
}

func TestCutOffRunDelaysItsQueueOnlyOnce(t *testing.T) {
	for _, attempt := range []time.Duration{0, 3 * time.Second, 8 * time.Second} {
		inWorld(t, attempt.String(), func(w *world) {
			w.gates = []gateopen.Named{{Gate: failingGate{delay: attempt}}}
			healthy := testutil.Must(w.locks.Locker(&holdfast.Options{Clock: w.elapsed}))(w)
			defer healthy.Close(context.Background())
			done := make(chan struct{})
			go func() {
				defer close(done)
				for longest := 5*time.Second + attempt; w.elapsed() < 40*time.Second; longest = attempt {
					<-time.After(100 * time.Millisecond)
					began := time.Now()
					err := healthy.Run(w.Context(), "job", func(context.Context, *holdfast.Grant) error { return nil }, holdfast.WaitAtMost(10*time.Second))
					if waited := time.Since(began); err != nil || waited > longest {
						w.Errorf("the healthy host got %v after %v, want the lock within %v", err, waited, longest)
					}
				}
			}()
			w.run("--wait=1m", exit.Failure, "no route")
			<-done
		})
	}
}

func TestCutOffRunLearnsSoonThatAnotherHostHasDoneTheJob(t *testing.T) {
	inWorld(t, "", func(w *world) {
		w.gates = []gateopen.Named{{Gate: failingGate{}}}
		w.refusals = []error{nil, used(succeeded)}
		w.run("--once-for=k --wait=1m", exit.Conflict, "still trying")
		if w.elapsed() > 3*time.Second {
			w.Errorf("ended after %v", w.elapsed())
		}
	})
}
