package acquisition

import (
	"context"
	"math/rand/v2"
	"time"

	"holdfast"
	"holdfast/cmd/internal/cli/backend"
	"holdfast/cmd/internal/cli/holder"
	"holdfast/cmd/internal/cli/remote"
	"holdfast/engine/cluster"
)

// A database has few connections, and the application needs them. So a host whose own key is
// running elsewhere does not queue there. It disconnects, and looks at the key from time to time.

const (
	// maxStartDelay is the time over which the starts of one occurrence are spread.
	maxStartDelay = 5 * time.Second
	// A waiter learns the outcome within 10 s, or a tenth of the time that it has waited. These
	// two leave room for the look itself.
	steadyLookPause = 8 * time.Second
	looksPerWait    = 12
	// outcomePause spaces the requests for a running key on a server that cannot wait for its outcome.
	outcomePause = 2 * time.Second
	// firstLookPause is for a start that is not part of a burst.
	firstLookPause = 500 * time.Millisecond
)

// A watch is what a start remembers between its looks at a running key.
type watch struct {
	since     time.Time    // of the first look that found the key running; zero before that
	answered  time.Time    // of the last look that succeeded
	confirmed backend.Look // the last look at a run that had used the key
	announced bool
}

// SpreadStart delays a scheduled start, because cron starts the jobs of all hosts in the same
// second, and each needs a connection. The occurrence has been fixed before.
func (a *Acquisition) SpreadStart(ctx context.Context) error {
	if !a.isQuiet() || a.Acquire.Try || !a.Service.Traits().InDatabase {
		return nil
	}
	limit := maxStartDelay
	if a.GivenWait > 0 {
		limit = min(limit, a.GivenWait/10)
	}
	a.Schedule.Delay = rand.N(limit + 1)
	ctx, interrupted, stop := a.Host.Interrupts(ctx)
	a.Host.Sleep(ctx, a.Schedule.Delay)
	stop()
	return endedBy(interrupted())
}

// watchesKey reports whether this start waits for a running key without a connection.
func (a *Acquisition) watchesKey() bool {
	return a.Acquire.OnceFor != "" && !a.Acquire.Try && a.Service.Traits().InDatabase
}

// look reads the run of this start's key, on its connection if it has one.
func (a *Acquisition) look(ctx context.Context) (backend.Look, error) {
	ctx, cancel := context.WithTimeout(ctx, remote.CallTimeout)
	defer cancel()
	if a.Conn == nil {
		return a.Service.Look(ctx, a.Name, a.Acquire.OnceFor)
	}
	return a.Conn.Look(ctx, a.Name, a.Acquire.OnceFor)
}

// observe returns the facts of a look, and remembers what later ones need.
func (a *Acquisition) observe(ctx context.Context) facts {
	look, err := a.look(ctx)
	f := a.complete(facts{err: err})
	f.onlyLooked, f.own, f.seen = true, look, a.watch.confirmed
	f.watching = !a.watch.since.IsZero()
	if err != nil {
		// Without a deadline, give up when a request in the queue would have.
		f.isPatient = f.now.Sub(a.watch.answered) <= a.Options.TTL+holdfast.DefaultOpenTimeout+steadyLookPause
		return f
	}
	a.watch.answered = f.now
	if look.Run != nil && look.Confirmed {
		a.watch.confirmed = look
	}
	return f
}

// awaitRun waits until the key should be looked at, or asked for, again. run may be nil.
func (a *Acquisition) awaitRun(ctx context.Context, run *cluster.Run) {
	if !a.watchesKey() {
		a.pause(ctx, outcomePause)
		return
	}
	a.close()
	if a.watch.since.IsZero() {
		a.watch.since = a.Host.Now()
	}
	waited := a.Host.Now().Sub(a.watch.since)
	if run != nil && waited >= holder.AnnounceAfter {
		a.announceRun(run)
	}
	limit := a.lookPause(waited)
	a.pause(ctx, limit-rand.N(limit/3))
}

// pause sleeps for d, but not beyond the wait.
func (a *Acquisition) pause(ctx context.Context, d time.Duration) {
	a.Host.Sleep(ctx, a.Wait.Clip(a.Host.Now(), d))
}

// lookPause returns the longest time until the next look.
func (a *Acquisition) lookPause(waited time.Duration) time.Duration {
	first := firstLookPause
	if a.isQuiet() {
		first = maxStartDelay // until then, other starts need the connections
	}
	pause := min(first+waited/2, steadyLookPause)
	if !a.Acquire.RetryFailed { // a host that may have to take over stays prompt
		pause = max(pause, waited/looksPerWait)
	}
	if remember := a.Acquire.Remember; remember > 0 {
		pause = min(pause, remember/4) // a run that is forgotten between two looks would be repeated
	}
	return pause
}

// awaitOtherStart watches the key of a queued request. It returns true when another host has begun
// to run it, as happens when several hosts queue at once.
func (a *Acquisition) awaitOtherStart(ctx context.Context) bool {
	for pause := firstLookPause; a.Host.Sleep(ctx, pause); pause = min(2*pause, steadyLookPause/2) {
		// A run that is not confirmed could be that of this very request.
		if own := a.observe(ctx).own; own.Confirmed && own.Run != nil && own.Run.Outcome == cluster.RunRunning {
			return true
		}
	}
	return false
}
