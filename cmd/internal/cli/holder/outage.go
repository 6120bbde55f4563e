package holder

import (
	"errors"
	"math/rand/v2"
	"strings"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"holdfast/cmd/internal/cli/gateopen"
	"holdfast/cmd/internal/cli/output"
	"holdfast/internal/base/pgsetup"
)

const (
	// RedialPause spaces the attempts to reach a service that is not up.
	RedialPause = 500 * time.Millisecond
	// promotionWait is how long a standby is waited for. Its address may as well be a mistake.
	promotionWait = time.Minute
	// maxOutagePause is the longest time between two attempts at a gate's database.
	maxOutagePause = 5 * time.Second
)

// An Outage is the present series of failures to use a database.
type Outage struct {
	since        time.Time // zero without one
	standbySince time.Time // zero unless the last attempt has found a standby
	Reported     bool
}

// IsGateOutage reports whether a gate's database cannot be used for now.
func IsGateOutage(err error) bool {
	_, ok := errors.AsType[*gateopen.Outage](err)
	return ok
}

// MayEnd notes a failure, and reports whether a later attempt may succeed.
func (o *Outage) MayEnd(err error, now time.Time) bool {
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

// Pause returns the time until the next attempt. It grows with the outage, and differs between
// hosts, because a database that is full or starting needs fewer logins.
func (o *Outage) Pause(now time.Time) time.Duration {
	limit := min(2*RedialPause+now.Sub(o.since)/10, maxOutagePause)
	return limit - rand.N(limit/2)
}

// Describe says in one line what is being waited for.
func (o *Outage) Describe(err error) string {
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
