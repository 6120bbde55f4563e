package runcmd

import (
	"slices"
	"testing"
	"time"

	"holdfast"
	"holdfast/cmd/internal/cli/exit"
	"holdfast/internal/base/arming"
	"holdfast/internal/client/waiting"
)

// A job without --wait gave up on the first request that failed, where a program's tried for one TTL.
func TestJobWithoutAWaitOutlastsAnOutageForOneTTL(t *testing.T) {
	requests := int(holdfast.DefaultTTL / waiting.Pause)
	for name, c := range map[string]struct {
		flags    string
		failures int
		code     int
		says     string
		ends     time.Duration
	}{
		"a short outage": {"--once-for=k", requests, exit.OK, "still trying, for 15s", holdfast.DefaultTTL},
		"a long outage":  {"--once-for=k", 2 * requests, exit.Unreachable, "down", holdfast.DefaultTTL},
		"no wait":        {"--once-for=k --no-wait", 1, exit.Unreachable, "down", 0},
		"no key":         {"", 1, exit.Unreachable, "down", 0},
	} {
		inWorld(t, name, func(w *world) {
			w.refusals = slices.Repeat([]error{errDown}, c.failures)
			w.run(c.flags, c.code, c.says)
			if w.elapsed() != c.ends {
				w.Errorf("ended after %v, want %v", w.elapsed(), c.ends)
			}
		})
	}
}

// The other holder may be failing at the same gate, and then every host would report a skip.
func TestTryThatCouldNotArmDoesNotSkip(t *testing.T) {
	for flags, refusal := range map[string]error{
		"":             holdfast.ErrBusy,
		"--once-for=k": used(running),
		nightly:        used(running),
	} {
		inWorld(t, flags, func(w *world) {
			w.blockGate(arming.Silent, time.Hour)
			w.refusals = []error{nil, refusal}
			w.run(flags+" --no-wait --conflict-exit-code=0", exit.Failure, "the obstacle")
		})
	}
}
