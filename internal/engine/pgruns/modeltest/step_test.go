//go:build integration

package modeltest

import (
	"fmt"
	"strings"
	"time"

	"holdfast/internal/state/core"
	"holdfast/internal/state/jobhealth"
)

// Time passes in whole hours, and every deadline lies at least a quarter of an hour away from one.
// So the real time that a history takes cannot change its result.
const tick = time.Hour

var (
	locks = []string{"a", "b"}
	keys  = []string{"mon", "tue", "wed"}
)

// The schedule of scheduled runs, and its parts.
const (
	cron        = "0 2 * * *"
	timeZone    = "UTC"
	runSchedule = "TZ=" + timeZone + " " + cron
)

// An action is what a step does.
type action string

const (
	openSession action = "open"
	keepalive   action = "keepalive"
	endSession  action = "end"
	passTime    action = "an hour passes"

	acquire     action = "acquire"
	cancelEarly action = "cancel ahead of" // the cancel overtakes its request
	repeat      action = "repeat"
	cancel      action = "cancel"
	confirm     action = "confirm"
	refund      action = "refund"
	release     action = "release"

	revoke      action = "revoke"
	clearKey    action = "clear"
	declare     action = "declare"
	retire      action = "retire"
	dismiss     action = "dismiss"
	startFailed action = "report no start"
)

// A step is one call by a client or an operator, or the passing of time.
type step struct {
	action  action
	session int           // of the actions on a session
	ttl     time.Duration // of openSession
	request               // of the actions on a request; an operator's use only its lock, key and remember
	failed  bool          // of release
	atOnce  bool          // of revoke
	rule    core.FailureRule
	ifNew   bool // of declare, like rule
}

// A requestID names a request, and the grant that comes of it.
type requestID struct {
	owner int // the session
	lane  uint32
	n     uint64
}

func (id requestID) String() string {
	return fmt.Sprintf("%s.%d.%d", sessionName(id.owner), id.lane, id.n)
}

func sessionName(session int) string { return fmt.Sprint("s", session) }

// A request asks for a lock.
type request struct {
	id      requestID
	lock    string
	try     bool
	maxHold time.Duration
	shared  bool
	limit   uint32 // 0 for a plain or shared lock
	// awaitsLimit lets it queue behind holders with another limit.
	awaitsLimit bool

	key          string // the other fields need one
	retryFailed  bool
	awaitOutcome bool
	willConfirm  bool
	schedule     string
	remember     time.Duration
}

func (r request) String() string {
	return r.id.String() + " (" + join("lock "+r.lock, when(r.try, "try"),
		when(r.shared, "shared"), when(r.limit > 0, fmt.Sprint("limit ", r.limit)), when(r.maxHold > 0, "max-hold "+r.maxHold.String()),
		when(r.awaitsLimit, "awaits its limit"),
		when(r.key != "", "key "+r.key+" for "+r.remember.String()), when(r.retryFailed, "retry-failed"), when(r.awaitOutcome, "await-outcome"),
		when(r.willConfirm, "will confirm"), when(r.schedule != "", "scheduled")) + ")"
}

func (s step) String() string {
	switch s.action {
	case passTime:
		return string(s.action)
	case openSession:
		return fmt.Sprintf("open %s with TTL %v", sessionName(s.session), s.ttl)
	case keepalive, endSession:
		return fmt.Sprint(s.action, " ", sessionName(s.session))
	case declare:
		return join("declare lock "+s.lock, jobhealth.FailureRuleNames[s.rule], when(s.ifNew, "if new"))
	case clearKey, retire, dismiss, startFailed:
		return join(string(s.action)+" lock "+s.lock, when(s.key != "", "key "+s.key))
	}
	return join(fmt.Sprint(s.action, " ", s.request), when(s.failed, "failed"), when(s.atOnce, "at once"))
}

// when returns text if the condition holds, and otherwise nothing.
func when(condition bool, text string) string {
	if condition {
		return text
	}
	return ""
}

// join lists the parts that are not empty.
func join(parts ...string) string {
	var present []string
	for _, p := range parts {
		if p != "" {
			present = append(present, p)
		}
	}
	return strings.Join(present, ", ")
}
