//go:build integration

package modeltest

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"holdfast/internal/driver"
)

// An answer is the reply of either side, in the engine's words.
type answer struct{ state, detail string }

func (a answer) String() string { return join(a.state, a.detail) }

// A lockView is the state of a lock and its job on either side.
type lockView struct {
	holders     []holderView // by slot
	limit       uint32
	queue       []requestID
	runs        []driver.Run // the latest attempt at each key
	keyCount    int
	lastSuccess *driver.Run
	job         *jobView // nil if the lock is no job
}

type holderView struct {
	number, token uint64
	slot          uint32
	shared        bool
	heldFor       time.Duration
	revokeCause   string
}

type jobView struct {
	schedule         string // "" unless it is declared
	rule             string
	sinceAgo         time.Duration
	succeeded        bool
	retired, running bool
	lastRun          *driver.Run
	failedCount      int
	failed           []driver.Run
}

// grantNames gives the request of each grant of one lock, because the two sides number them differently.
type grantNames map[uint64]requestID

func (n grantNames) of(number uint64) string {
	if id, known := n[number]; known {
		return id.String()
	}
	return fmt.Sprint("unknown grant ", number)
}

// numberOf returns the number of a request's grant, or 0.
func (n grantNames) numberOf(id requestID) uint64 {
	for number, owner := range n {
		if owner == id {
			return number
		}
	}
	return 0
}

// describeToken says how a grant's token differs from that of a plain lock.
func (n grantNames) describeToken(grant, token uint64, slot uint32, shared bool) string {
	return join(when(shared, "shared"), when(slot > 0, fmt.Sprint("slot ", slot)), when(token != grant, "token of "+n.of(token)))
}

func (n grantNames) describeRefusal(holder uint64, waiters int, limitInUse uint32) string {
	return join(fmt.Sprintf("held by %s, %d waiters", n.of(holder), waiters), when(limitInUse > 0, fmt.Sprint("in use with limit ", limitInUse)))
}

func hours(d time.Duration) string { return fmt.Sprintf("%dh", d/tick) }

// brief names a run and its outcome.
func (n grantNames) brief(r *driver.Run) string {
	switch {
	case r == nil:
		return "none"
	case r.Outcome == "not-started":
		return fmt.Sprintf("%s not-started by %s", r.Key, r.Label)
	}
	return fmt.Sprintf("%s attempt %d %s as %s", r.Key, r.Attempts, r.Outcome, n.of(r.Grant))
}

// detailed describes a run with its earlier attempts.
func (n grantNames) detailed(r *driver.Run) string {
	text := join(n.brief(r), when(r.Cause != "", "cause "+r.Cause), "by "+r.Label+" on "+r.Host, when(r.Schedule != "", "scheduled"),
		"started "+hours(r.StartedAgo)+" ago")
	if r.Outcome != "running" {
		text = join(text, "ended "+hours(r.EndedAgo)+" ago", "forgotten in "+hours(r.ForgetIn))
	}
	if r.Exit != nil {
		text = join(text, fmt.Sprint("exit ", r.Exit.Code))
	}
	for p := r.Previous; p != nil; p = p.Previous {
		text += "; after " + n.brief(p)
	}
	return text
}

// lines describes a view. Two views agree if their lines are equal.
func (n grantNames) lines(v lockView) (lines []string) {
	for _, h := range v.holders {
		lines = append(lines, join("held by "+n.of(h.number)+" for "+hours(h.heldFor),
			n.describeToken(h.number, h.token, h.slot, h.shared), when(h.revokeCause != "", "revoked by "+h.revokeCause)))
	}
	if v.limit > 1 {
		lines = append(lines, fmt.Sprint(len(v.holders), " of ", v.limit, " permits"))
	}
	if len(v.queue) > 0 {
		lines = append(lines, fmt.Sprint("queue ", v.queue))
	}
	for _, r := range byKey(v.runs) {
		lines = append(lines, "run "+n.detailed(&r))
	}
	if v.keyCount > 0 || v.lastSuccess != nil {
		lines = append(lines, fmt.Sprintf("%d keys, last success: %s", v.keyCount, n.brief(v.lastSuccess)))
	}
	j := v.job
	if j == nil {
		return lines
	}
	lines = append(lines, join("job", when(j.retired, "retired"), when(j.running, "running"),
		fmt.Sprint(j.failedCount, " failed keys"), "last run: "+n.brief(j.lastRun)))
	if j.schedule != "" {
		lines = append(lines, join("declared "+j.schedule, j.rule, "expected since "+hours(j.sinceAgo)+" ago", when(j.succeeded, "when it succeeded")))
	}
	for _, r := range byKey(j.failed) {
		lines = append(lines, "failed key "+n.brief(&r))
	}
	return lines
}

func byKey(list []driver.Run) []driver.Run {
	return slices.SortedFunc(slices.Values(list), func(a, b driver.Run) int { return strings.Compare(a.Key, b.Key) })
}

// describeHeld is the part of a keepalive's answer about one grant.
func describeHeld(id requestID, contended bool, revokeCause string) string {
	if revokeCause != "" {
		return fmt.Sprint(id, " revoked by ", revokeCause)
	}
	return fmt.Sprint(id, " held", when(contended, " and contended"))
}
