package runcmd

import (
	"context"
	"slices"
	"testing"
	"time"

	"holdfast"
	"holdfast/cmd/internal/cli/backend"
	"holdfast/cmd/internal/cli/exit"
	"holdfast/cmd/internal/cli/gateopen"
	"holdfast/fence"
	"holdfast/internal/base/arming"
	"holdfast/internal/client/waiting"
	"holdfast/internal/driver"
)

func (w *world) blockGate(o arming.Obstacle, lasts time.Duration) {
	w.gates = []gateopen.Named{{Gate: blockedGate{obstacle: o, until: w.began.Add(lasts)}}}
}

// run kept its lock while its gate was unreachable.
func TestLockIsGivenBackBetweenAttempts(t *testing.T) {
	for name, c := range map[string]struct {
		obstacle  arming.Obstacle
		refundErr error
		steps     string
	}{
		"unreachable":       {arming.Unreachable, nil, "acquire refund " + ranOnce},
		"silent":            {arming.Silent, nil, "acquire refund " + ranOnce},
		"a silent database": {arming.StoreDown, nil, "acquire refund " + ranOnce},
		"an older server":   {arming.Unreachable, &driver.Error{Kind: driver.Unsupported}, "acquire refund confirm start exit"},
	} {
		inWorld(t, name, func(w *world) {
			w.blockGate(c.obstacle, time.Millisecond)
			w.refundErr = c.refundErr
			w.run("--once-for=k --wait=1m", exit.OK, "still trying")
			w.took(c.steps)
		})
	}
}

func TestEachUnusedGrantIsRefunded(t *testing.T) {
	inWorld(t, "", func(w *world) {
		// With any jitter, this is between the second attempt and the third.
		w.blockGate(arming.Unreachable, 5*arming.Pause/4)
		w.run("--once-for=k --wait=1m", exit.OK, "still trying")
		w.took("acquire refund acquire refund " + ranOnce)
	})
}

// Only an outage made run repeat a refund, so any other failure could use up its key.
func TestRefundIsRepeatedWhileItsOutcomeIsUnknown(t *testing.T) {
	for _, kind := range []driver.Kind{driver.Unavailable, driver.Overloaded, driver.Internal} {
		inWorld(t, kind.String(), func(w *world) {
			w.blockGate(arming.Unreachable, time.Millisecond)
			w.refundOutage, w.refundFailure = 5*waiting.Pause/2, kind
			w.run("--once-for=k --wait=1m", exit.OK, "still trying")
			w.took("acquire refund refund refund refund " + ranOnce)
		})
	}
}

// The gate of a store got a minute, however long --wait was.
func TestWaitForAnOlderWriteToAStore(t *testing.T) {
	for flags, ends := range map[string]time.Duration{"": time.Minute, "--no-wait": time.Minute, "--wait=5s": time.Minute, "--wait=5m": 5 * time.Minute} {
		inWorld(t, flags, func(w *world) {
			w.gates = []gateopen.Named{{Gate: gateFunc(func() error { return &fence.UndrainedError{By: "a writer"} })}}
			w.run(flags, exit.Failure, "waiting for an earlier holder")
			w.took("acquire")
			if w.elapsed() != ends {
				w.Errorf("ended after %v, want %v", w.elapsed(), ends)
			}
		})
	}
}

func quotaError(name string) error {
	refusal := &driver.Error{Kind: driver.Limit, Quota: name, Msg: "no room in the " + name + " quota"}
	return &holdfast.Error{Kind: holdfast.ErrLimit, Err: refusal}
}

// A quota that was full for a moment ended run at once, with the exit code of a skip.
func TestWaitForRoomInAQuota(t *testing.T) {
	late := &backend.Timeout{Cause: context.DeadlineExceeded}
	for name, c := range map[string]struct {
		flags    string
		refusals []error
		code     int
		says     string
	}{
		"sessions":      {"--wait=1m", slices.Repeat([]error{quotaError("sessions")}, 10), exit.OK, "still trying"},
		"locks":         {"--wait=1m", []error{quotaError("locks")}, exit.OK, "locks quota"},
		"a schedule":    {nightly, []error{quotaError("sessions")}, exit.OK, ""},
		"overload":      {"--wait=1m", []error{errOverloaded}, exit.OK, "no new sessions"},
		"the wait ends": {"--wait=50ms --conflict-exit-code=0", []error{quotaError("locks"), late}, exit.Conflict, "locks quota"},
		"no limit":      {"", []error{quotaError("sessions")}, exit.Conflict, "sessions quota"},
		"no wait":       {"--no-wait", []error{quotaError("sessions")}, exit.Conflict, "sessions quota"},
		"max-ttl":       {"--wait=1m", []error{quotaError("max-ttl")}, exit.Conflict, "max-ttl quota"},
		"another limit": {"--wait=1m", []error{holdfast.ErrLimit}, exit.Conflict, "limit"},
	} {
		inWorld(t, name, func(w *world) {
			w.refusals = c.refusals
			w.run(c.flags, c.code, c.says)
		})
	}
}
