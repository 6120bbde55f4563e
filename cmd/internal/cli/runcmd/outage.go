package runcmd

import (
	"context"
	"errors"
	"math/rand/v2"
	"strings"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/spf13/cobra"

	"holdfast/cmd/internal/cli/gateopen"
	"holdfast/cmd/internal/cli/output"
	"holdfast/internal/base/pgsetup"
)

const (
	// promotionWait is how long a standby is waited for. Its address may as well be a mistake.
	promotionWait = time.Minute
	// maxOutagePause is the longest time between two attempts at a gate's database.
	maxOutagePause = 5 * time.Second
)

// An outage is the present series of failures to use a database.
type outage struct {
	since        time.Time // zero without one
	standbySince time.Time // zero unless the last attempt has found a standby
	reported     bool
}

func isGateOutage(err error) bool {
	_, ok := errors.AsType[*gateopen.Outage](err)
	return ok
}

// mayEnd notes a failure, and reports whether a later attempt may succeed.
func (o *outage) mayEnd(err error, now time.Time) bool {
	gate, isOutage := errors.AsType[*gateopen.Outage](err)
	if o.since.IsZero() {
		o.since = now
	}
	if !pgsetup.MayBecomeWritable(err) && !(isOutage && gate.IsStandby) {
		o.standbySince = time.Time{}
		return isOutage
	}
	if o.standbySince.IsZero() {
		o.standbySince = now
	}
	return now.Sub(o.standbySince) < promotionWait
}

// pause returns the time until the next attempt. It grows with the outage, and differs between
// hosts, because a database that is full or starting needs fewer logins.
func (o *outage) pause(now time.Time) time.Duration {
	limit := min(2*redialPause+now.Sub(o.since)/10, maxOutagePause)
	return limit - rand.N(limit/2)
}

// describe says in one line what is being waited for.
func (o *outage) describe(err error) string {
	if errors.Is(err, pgsetup.ErrReadOnlyForAll) {
		return pgsetup.ErrReadOnlyForAll.Error() + "; waiting at most a minute for the database to accept writes"
	}
	if !o.standbySince.IsZero() { // the error's own text advises another address
		return "the database is a read-only standby; waiting at most a minute for its promotion"
	}
	text := err.Error()
	// pgx lists each of its attempts, which hides the server's reason behind a declined TLS request.
	if before, _, isLogin := strings.Cut(text, "failed to connect to"); isLogin {
		if refusal, ok := errors.AsType[*pgconn.PgError](err); ok {
			text = before + refusal.Error()
		}
	}
	return output.Printable(strings.NewReplacer(":\n\t", ": ", "\n\t", "; ", "\n", "; ").Replace(text))
}

// awaitGates is [job.openGates], which it repeats within the wait while an HTTP gate or a gate's
// database is away.
func (a *acquisition) awaitGates(cmd *cobra.Command, f *jobFlags, permits int) (closeGates func(), err error) {
	a.startWait()
	ctx, interrupted, stop := a.host.interrupts(cmd.Context())
	defer stop()
	httpWait := a.newHTTPWait()
	closeGates, err = a.openGates(ctx, cmd, f, permits)
	if err == nil {
		a.startWait() // only an outage counts against the wait
	}
	for err != nil && (httpWait.retriesOpen(ctx, err) || a.waitsOutGate(ctx, err)) {
		closeGates, err = a.openGates(ctx, cmd, f, permits)
	}
	a.gateOutage = outage{}
	if signaled := endedBy(interrupted()); signaled != nil {
		if err == nil {
			closeGates()
		}
		return nil, signaled
	}
	return closeGates, err
}

// waitsOutGate pauses after a failure to open a gate's database, and reports whether to try again. A
// run without a limit on its wait does not, as it does not wait for its service.
func (a *acquisition) waitsOutGate(ctx context.Context, err error) bool {
	o, now := &a.gateOutage, a.host.now()
	if !isGateOutage(err) || ctx.Err() != nil || !a.wait.IsBounded() || a.wait.IsOver(now) || !o.mayEnd(err, now) {
		return false
	}
	a.reportGateOutage(err)
	return a.host.sleep(ctx, a.wait.Clip(now, o.pause(now)))
}

func (a *acquisition) reportGateOutage(err error) {
	if o := &a.gateOutage; !o.reported {
		o.reported = true
		a.sayStillTrying(o, err)
	}
}

func (a *acquisition) sayStillTrying(o *outage, err error) {
	limit := "within --wait " + a.waitLength.String()
	if a.waitsForNextOccurrence() {
		limit = "until the next occurrence"
	} else if !a.wait.IsBounded() {
		limit = "for " + a.options.TTL.String()
	}
	a.stderr.Printf("still trying, %s: %s", limit, o.describe(err))
}

// awaitGates is [job.openGates], which it repeats while an HTTP gate or a gate's database is away.
// A candidate may boot before them.
func (r *campaign) awaitGates(ctx context.Context, cmd *cobra.Command) (closeGates func(), err error) {
	var o outage
	httpWait := r.newHTTPWait()
	for {
		closeGates, err = r.openGates(ctx, cmd, &r.flags.jobFlags, 1)
		if httpWait.retriesOpen(ctx, err) {
			r.setWhy(err)
			continue
		}
		if ctx.Err() != nil || !o.mayEnd(err, r.host.now()) {
			return closeGates, err
		}
		if !o.reported {
			o.reported = true
			r.stderr.Printf("still trying: %s", o.describe(err))
		}
		r.setWhy(err)
		r.host.sleep(ctx, o.pause(r.host.now()))
	}
}
