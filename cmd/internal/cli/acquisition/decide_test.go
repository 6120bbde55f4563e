package acquisition

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"holdfast"
	"holdfast/cmd/internal/cli/backend"
	"holdfast/cmd/internal/cli/exit"
	"holdfast/engine/cluster"
	"holdfast/internal/client/waiting"
	"holdfast/internal/driver"
)

var (
	plain      = terms{conflictCode: exit.Conflict}
	keyed      = terms{conflictCode: exit.Conflict, key: "k"}
	bySchedule = terms{conflictCode: exit.Conflict, key: "k", scheduled: true}

	running, succeeded = runThat(cluster.RunRunning), runThat(cluster.RunSucceeded)
	failed, lost       = runThat(cluster.RunFailed), runThat(cluster.RunLost)

	errOverloaded = &holdfast.Error{Kind: holdfast.ErrOverloaded, Err: &driver.Error{Kind: driver.Overloaded, Msg: "no new sessions"}}
)

var errDown = &holdfast.Error{Kind: holdfast.ErrUnavailable, Err: &driver.Error{Kind: driver.Unavailable, Msg: "down"}}

func used(run *cluster.Run) error {
	return &holdfast.Error{Kind: holdfast.ErrClosed, Err: &driver.UsedError{Run: *run}}
}

func runThat(outcome string) *cluster.Run {
	return &cluster.Run{Key: "k", Outcome: outcome, Host: "elsewhere"}
}

// zero adds --conflict-exit-code 0.
func (t terms) zero() terms {
	t.conflictCode = exit.OK
	return t
}

func (t terms) noWait() terms {
	t.try = true
	return t
}

func timedOut(cause error, holder string, lookup error) facts {
	return facts{err: &backend.Timeout{Cause: cause, Holder: holder, Lookup: lookup}, isLastTry: true, now: waitEnd}
}

func (t terms) retrying() terms {
	t.retryFailed = true
	return t
}

// lateOn is a start on a host, outside the minute of its occurrence.
func (t terms) lateOn(host string, uptime time.Duration) terms {
	t.late, t.host, t.uptime = true, host, uptime
	return t
}

func doneHere(ago time.Duration) facts {
	return facts{err: used(&cluster.Run{Outcome: cluster.RunSucceeded, Host: "here", StartedAgo: ago, EndedAgo: ago})}
}

func looked(run *cluster.Run, err error, expired bool) facts {
	f := facts{onlyLooked: true, watching: true, own: backend.Look{Run: run}, err: err}
	if expired {
		f.now = waitEnd
	}
	return f
}

// waitEnd is an hour after the time of facts that have none.
var waitEnd = time.Time{}.Add(time.Hour)

// waitOf returns the wait of a start. It is bounded under a schedule, and if the facts are from its end.
func waitOf(t terms, f facts) *waiting.Wait {
	w := &waiting.Wait{Persistent: true, AwaitsKey: true}
	switch {
	case t.try:
		w.Limit = waiting.Once
	case t.scheduled || f.now.Equal(waitEnd):
		w.Limit, w.Until = waiting.Given, waitEnd
	}
	return w
}

var decisions = map[string]struct {
	terms  terms
	facts  facts
	action action
	code   int    // of skip and fail
	says   string // "" for silence
}{
	"busy":         {plain, facts{err: holdfast.ErrBusy}, skip, 75, "busy"},
	"busy, code 0": {plain.zero(), facts{err: holdfast.ErrBusy}, skip, 0, ""},
	"period":       {plain, facts{err: &holdfast.Error{Kind: holdfast.ErrClosed, OpensIn: 72 * time.Hour}}, skip, 75, "not ended; it opens in about 3 days"},
	"lock-delay":   {plain, facts{err: holdfast.ErrClosed, closedBy: "lock-delay"}, skip, 75, "did not release it"},
	"invalid":      {plain, facts{err: holdfast.ErrInvalid}, fail, 64, "invalid"},
	"unsupported":  {keyed, facts{err: holdfast.ErrUnsupported}, fail, 64, "not supported"},
	"denied":       {plain.zero(), facts{err: holdfast.ErrDenied}, fail, 1, "denied"},

	// Without evidence of another holder, every host would skip the job and exit with 0.
	"quota":               {plain.zero(), facts{err: holdfast.ErrLimit}, fail, 75, "limit"},
	"overloaded":          {plain.zero(), facts{err: errOverloaded}, fail, 75, "try again later"},
	"timeout, overloaded": {plain.zero(), timedOut(errOverloaded, "", nil), fail, 75, "no new sessions"},
	"timeout, free":       {plain.zero(), timedOut(context.DeadlineExceeded, "", nil), fail, 75, "free now"},
	"timeout, unreadable": {plain.zero(), timedOut(context.DeadlineExceeded, "", errors.New("denied")), fail, 75, "its holder failed"},
	"timeout, outage":     {plain.zero(), timedOut(errDown, "", errDown), fail, 69, "down"},
	"timeout, held":       {plain, timedOut(holdfast.ErrBusy, "held by Ada", nil), skip, 75, "held by Ada"},

	"end of the wait":    {plain, facts{err: &backend.Timeout{Cause: errDown}, now: waitEnd}, tryLast, 0, "down"},
	"session lost":       {plain, facts{err: holdfast.ErrSessionLost}, queueAgain, 0, "new session"},
	"unused grant lost":  {plain, facts{err: holdfast.ErrLost}, queueAgain, 0, "nothing was started"},
	"outage":             {plain, facts{err: errDown}, fail, 69, "down"},
	"outage within wait": {bySchedule, facts{err: errDown}, awaitService, 0, "down"},
	"outage beyond wait": {bySchedule, facts{err: errDown, now: waitEnd}, fail, 69, "down"},

	"key running":                    {keyed, facts{err: used(running)}, awaitOutcome, 0, ""},
	"key running, --no-wait":         {keyed.noWait(), facts{err: used(running)}, skip, 75, "is running"},
	"key running, --no-wait, code 0": {keyed.noWait().zero(), facts{err: used(running)}, skip, 0, ""},
	"key running too long, code 0":   {keyed.zero(), facts{err: used(running), now: waitEnd}, skip, 75, "has not ended"},
	"key succeeded":                  {keyed, facts{err: used(succeeded)}, skip, 75, "clear-run"},
	"key succeeded, code 0":          {keyed.zero(), facts{err: used(succeeded)}, skip, 0, ""},
	"key failed":                     {keyed, facts{err: used(failed)}, skip, 75, "--retry-failed"},
	"key failed, code 0":             {keyed.zero(), facts{err: used(failed)}, skip, 75, "--retry-failed"},
	"key lost, code 0":               {keyed.zero(), facts{err: used(lost)}, skip, 75, "lost its lock"},
	"busy with own key":              {keyed.zero(), facts{err: holdfast.ErrBusy, own: backend.Look{Run: running}}, skip, 75, "has not ended"},
	"busy with own key, --no-wait":   {keyed.noWait().zero(), facts{err: holdfast.ErrBusy, own: backend.Look{Run: running}}, skip, 0, ""},
	"busy with another key":          {keyed.zero(), facts{err: holdfast.ErrBusy}, fail, 75, "was not run"},

	"occurrence running":            {bySchedule, facts{err: used(running)}, awaitOutcome, 0, ""},
	"occurrence running, --no-wait": {bySchedule.noWait(), facts{err: used(running)}, skip, 75, "is running"},
	"occurrence running too long":   {bySchedule, facts{err: used(running), now: waitEnd}, skip, 75, "is running"},
	"occurrence succeeded":          {bySchedule, facts{err: used(succeeded)}, skip, 0, ""},
	"occurrence succeeded, busy":    {bySchedule, facts{err: holdfast.ErrBusy, own: backend.Look{Run: succeeded}}, skip, 0, ""},
	"occurrence failed":             {bySchedule, facts{err: used(failed)}, skip, 75, "failed at"},
	"occurrence failed, code 0":     {bySchedule.zero(), facts{err: used(failed)}, skip, 0, "failed at"},
	"occurrence not run, code 0":    {bySchedule.zero(), timedOut(holdfast.ErrBusy, "held by Ada", nil), fail, 75, "was not run"},

	"repeated at a terminal":      {terms{scheduled: true, atTerminal: true}, facts{err: used(succeeded)}, skip, 0, "clear-run"},
	"repeated by its host":        {bySchedule.lateOn("here", time.Hour), doneHere(time.Minute), skip, 0, "match the scheduler"},
	"repeated on a new host":      {bySchedule.lateOn("here", 5*time.Minute), doneHere(time.Minute), skip, 0, "clear-run"},
	"two lines at once":           {bySchedule.lateOn("here", time.Hour), doneHere(5 * time.Second), skip, 0, ""},
	"another host catches up":     {bySchedule.lateOn("there", time.Hour), doneHere(time.Hour), skip, 0, ""},
	"its host catches up on boot": {bySchedule.lateOn("here", time.Minute), doneHere(time.Hour), skip, 0, ""},

	"look: free":               {bySchedule, looked(nil, nil, false), askForLock, 0, ""},
	"look: running":            {bySchedule, looked(running, nil, false), awaitOutcome, 0, ""},
	"look: running too long":   {bySchedule, looked(running, nil, true), skip, 75, "is running"},
	"look: succeeded":          {bySchedule.retrying(), looked(succeeded, nil, true), skip, 0, ""},
	"look: failed":             {bySchedule, looked(failed, nil, false), skip, 75, "failed at"},
	"look: failed, retrying":   {bySchedule.retrying(), looked(failed, nil, true), askForLock, 0, ""},
	"look: lost":               {bySchedule, looked(lost, nil, false), askForLock, 0, ""},
	"look: outage":             {bySchedule, looked(nil, errDown, false), awaitOutcome, 0, ""},
	"look: outage beyond wait": {bySchedule, looked(nil, errDown, true), fail, 69, "down"},
	"look: denied":             {bySchedule, looked(nil, holdfast.ErrDenied, false), askForLock, 0, ""},
}

func TestDecide(t *testing.T) {
	for name, c := range decisions {
		c.terms.advice.clear = "clear-run"
		c.terms.unreachable = func(err error) error { return exit.WithCode(exit.Unreachable, err) }
		v := decide(c.terms, waitOf(c.terms, c.facts), c.facts)
		code, says := 0, ""
		if v.action == skip || v.action == fail {
			code = exit.Code(v.why)
		}
		if v.why != nil {
			says = v.why.Error()
		}
		isSaid := strings.Contains(says, c.says) && (says == "") == (c.says == "")
		if v.action != c.action || code != c.code || !isSaid {
			t.Errorf("%s: got %s, %d and %q, want %s, %d and %q", name, v.action, code, says, c.action, c.code, c.says)
		}
	}
}

func TestRunWithAPeriodKeepsNoGrant(t *testing.T) {
	r := &Acquisition{Acquire: cluster.AcquireOptions{OncePer: time.Hour}}
	if r.keepFirstGrant() != nil {
		t.Error("it would make other hosts skip their jobs meanwhile")
	}
}

func TestEndOfAStartThatCouldNotArm(t *testing.T) {
	unarmed := exit.WithCode(exit.Failure, errors.New("the gate"))
	busy := timedOut(holdfast.ErrBusy, "held by Ada", nil)
	for name, c := range map[string]struct {
		facts    facts
		refunded bool
		want     action
	}{
		"the lock stays busy":        {busy, true, fail},
		"its key is still running":   {facts{err: used(running), now: waitEnd}, true, fail},
		"another host has begun":     {facts{err: used(running)}, true, awaitOutcome},
		"another host has succeeded": {facts{err: used(succeeded), now: waitEnd}, true, skip},
		"another host has failed":    {facts{err: used(failed)}, true, skip},
		"its own grant used the key": {facts{err: used(&cluster.Run{Outcome: cluster.RunFailed, Grant: 7})}, false, fail},
		// It blamed its gate for any failed run, unless it knew that its refund had worked.
		"another has failed after an unknown refund": {facts{err: used(failed)}, false, skip},
	} {
		c.facts.unarmed = unarmed
		wait := waitOf(keyed, c.facts)
		wait.Next(waiting.Event{Kind: waiting.GaveBack, Grant: 7, Refunded: c.refunded})
		if v := decide(keyed.zero(), wait, c.facts); v.action != c.want || errors.Is(v.why, unarmed) != (c.want == fail) {
			t.Errorf("%s: got %q and %v", name, v.action, v.why)
		}
	}
}

// With exit code 0, a key that might never run looked like a success.
func TestKeyThatIsHeldUnarmedIsReported(t *testing.T) {
	f := timedOut(holdfast.ErrBusy, "held by Ada", nil)
	f.own = backend.Look{Run: running}
	if v := decide(keyed.zero(), waitOf(keyed, f), f); exit.Code(v.why) != exit.Conflict || !strings.Contains(v.why.Error(), "has not ended") {
		t.Errorf("got %q and %v", v.action, v.why)
	}
}
