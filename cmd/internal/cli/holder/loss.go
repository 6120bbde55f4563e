package holder

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"holdfast"
	"holdfast/cmd/internal/cli/exit"
	"holdfast/cmd/internal/cli/output"
	"holdfast/cmd/internal/cli/supervise"
	"holdfast/internal/base/lazyregexp"
	"holdfast/internal/base/platform"
	"holdfast/internal/driver"
	"holdfast/internal/engine/pgruns"
)

// A symptom is what a failed renewal shows of its cause. A greater one shows more.
type symptom int

const (
	noAnswer symptom = iota
	otherFailure
	connectionClosed
	connectionRefused
	refusedOrSilent
	databaseStopping
	loginRefused
	noLeader
)

// Few drivers keep the cause of a failure in its chain, so this matches their words.
var timeoutText = lazyregexp.New(`(?i)timeout|timed out|deadline exceeded|context canceled`)

func symptomOf(err error) symptom {
	const invalidAuthorization, operatorIntervention, queryCanceled = "28", "57", "57014"
	said, isFromDatabase := errors.AsType[*pgconn.PgError](err)
	isRefused := errors.Is(err, platform.ErrConnRefused) || strings.Contains(err.Error(), "connection refused")
	isSilent := errors.Is(err, driver.SilentAddress) || strings.Contains(err.Error(), "i/o timeout")
	switch {
	case errors.Is(err, driver.NoLeader):
		return noLeader
	case isFromDatabase && pgruns.InClass(err, invalidAuthorization):
		return loginRefused
	case isFromDatabase && pgruns.InClass(err, operatorIntervention) && said.Code != queryCanceled:
		return databaseStopping
	case isFromDatabase:
		return otherFailure
	case isRefused && isSilent:
		return refusedOrSilent
	case isRefused:
		return connectionRefused
	case errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, syscall.ECONNRESET):
		return connectionClosed
	case isSilent || errors.Is(err, driver.NoAnswer) || timeoutText().MatchString(err.Error()):
		return noAnswer
	}
	return otherFailure
}

// describe says what the holder has seen, and names only causes that fit all of it. peer is what
// it renews the lease with.
func (s symptom) describe(peer string) string {
	switch s {
	case noAnswer:
		return peer + " did not answer, as when packets are dropped or it hangs"
	case connectionClosed:
		return "the connection to " + peer + " was closed"
	case connectionRefused:
		return peer + " refused connections, as when it is stopped"
	case refusedOrSilent:
		return "some addresses of " + peer + " refused connections, and others did not answer"
	case databaseStopping:
		return "the database ended or refused the connection, as when it shuts down or starts"
	case loginRefused:
		return "the database refused the login"
	case noLeader:
		return "a server answered but knew no leader, as when the cluster has lost its majority"
	}
	return "the renewals failed"
}

// explain says why no renewal succeeded in time. cycle is the longest time between the ends of two
// attempts in a process that runs.
func (l lapse) explain(peer string, cycle time.Duration) string {
	paused := fmt.Sprintf("holdfast or its machine was paused, and tried no renewal for %v", l.quiet.Round(100*time.Millisecond))
	wasPaused := l.quiet > cycle+cycle/2 // the half allows for a busy machine
	switch {
	case wasPaused && (l.failures == 0 || l.quiet > l.length/2):
		return paused // an attempt that the pause has interrupted says nothing about the service
	case l.failures == 0:
		return "no renewal failed, but one came too late, as when this machine or " + peer + " is overloaded"
	}
	text := fmt.Sprintf("%s (%s)", l.symptom.describe(peer), new(Outage).Describe(l.err))
	if wasPaused {
		text += "; also, " + paused
	}
	return text
}

// followLease notes the renewals of a lock from now on. Call the result when the command has
// ended: it adds the reason and the token to a loss.
func (j *Job) followLease(lock Lock) (explain func(*supervise.Result)) {
	began := j.Host.Now()
	leaseUsed := j.Options.TTL - j.Options.Margin - lock.Deadline()
	j.renewals.begin(began.Add(-max(leaseUsed, 0)), began)
	// The attempts end with the lease, and the time after that must not look like a pause.
	longest := sync.OnceValue(func() lapse { return j.renewals.longestLapse(j.Host.Now()) })
	stop := context.AfterFunc(lock.Context(), func() { longest() })
	return func(end *supervise.Result) {
		stop()
		if end.Lost == nil {
			return
		}
		reason := exit.LossCause(end.Lost).Error()
		details := TokenText(lock) + ", held since " + timeText(began)
		if isLapse(end.Lost) {
			l := longest()
			reason = "the lease was not renewed in time: " + l.explain(j.peerName(), j.Options.KeepaliveInterval+j.Options.CallTimeout)
			details += ", last renewed " + timeText(l.renewed)
		}
		end.Lost = exit.Reword(end.Lost, fmt.Sprintf("%s; %s, stopped %s", reason, details, timeText(j.Host.Now())))
		if end.Err != nil {
			end.Err = exit.Reword(end.Err, exit.Message(end.Err)+"; "+TokenText(lock))
		}
	}
}

// isLapse reports whether the holder has given up for lack of renewals, and not on the service's word.
func isLapse(err error) bool {
	if lost, ok := errors.AsType[*holdfast.Lost](err); ok {
		return lost.Cause == holdfast.CauseExpired || lost.Cause == holdfast.CauseUnreachable
	}
	return errors.Is(err, supervise.ErrEndedEarly)
}

func (j *Job) peerName() string {
	if j.Service.Traits().InDatabase {
		return "the database"
	}
	return "the lock service"
}

// TokenText names a grant as the logs of the service do.
func TokenText(lock Lock) string {
	if grant, fenced := lock.(*holdfast.Grant); fenced {
		return "token " + output.Number(grant.Token().Number)
	}
	return "without a token"
}

func timeText(t time.Time) string { return t.Format(time.RFC3339) }
