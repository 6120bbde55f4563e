package waiting

import (
	"testing"
	"time"
)

const s = time.Second

var start = time.Unix(1_800_000_000, 0)

func at(d time.Duration, kind Kind) Event { return Event{Kind: kind, At: start.Add(d)} }

func (e Event) of(grant uint64) Event {
	e.Grant = grant
	return e
}

func (e Event) refunded() Event {
	e.Refunded = true
	return e
}

func again(pause time.Duration) Step { return Step{Action: AskAgain, Pause: pause} }

var (
	plain   = Wait{Patience: 15 * s}
	job     = Wait{Persistent: true, Patience: 15 * s}
	try     = Wait{Limit: Once, Until: start}
	tryRun  = Wait{Limit: Once, Until: start, Persistent: true, AwaitsKey: true}
	minute  = Wait{Limit: Given, Until: start.Add(60 * s)}
	awaits  = Wait{Limit: Given, Until: start.Add(60 * s), Persistent: true, AwaitsKey: true}
	nightly = Wait{Limit: Scheduled, Until: start.Add(24 * time.Hour), Persistent: true}

	end, blame = Step{Action: End}, Step{Action: End, BlamesGate: true}
	gaveBack   = at(s, GaveBack).of(7)
	noRoom     = at(0, NoRoom)
)

// Each case has the events of one call, and the step after the last.
var cases = map[string]struct {
	wait   Wait
	events []Event
	want   Step
}{
	"a final error":       {awaits, []Event{at(0, Final)}, end},
	"an interrupted call": {awaits, []Event{at(0, Interrupted)}, end},
	"a busy lock":         {tryRun, []Event{at(0, Busy)}, end},
	"a closed lock":       {awaits, []Event{at(0, Closed)}, end},

	"the end of the wait":         {minute, []Event{at(60*s, Expired)}, Step{Action: TryLast}},
	"only one last try":           {minute, []Event{at(60*s, Expired), at(61*s, Expired)}, end},
	"another key, even for a try": {tryRun, []Event{at(0, PlanChanged)}, again(0)},
	"a last try for another key": {
		awaits, []Event{at(60*s, Expired), at(61*s, PlanChanged), at(61*s, Expired)}, Step{Action: TryLast},
	},

	"a running key":                {awaits, []Event{at(s, KeyRunning)}, Step{Action: AwaitOutcome}},
	"a running key after the wait": {awaits, []Event{at(60*s, KeyRunning)}, end},
	"a running key under a try":    {tryRun, []Event{at(0, KeyRunning)}, end},
	"a running key that is let be": {nightly, []Event{at(s, KeyRunning)}, end},

	"no room":                  {minute, []Event{noRoom}, again(Pause)},
	"no room under a schedule": {nightly, []Event{noRoom}, again(Pause)},
	"no room again":            {minute, []Event{noRoom, noRoom, noRoom}, again(4 * Pause)},
	"no room for long":         {minute, []Event{noRoom, noRoom, noRoom, noRoom, noRoom, noRoom}, again(MaxRoomPause)},
	"no room, with jitter":     {minute, []Event{{Kind: NoRoom, At: start, Jitter: 1}}, again(Pause / 2)},
	"no room near the end":     {minute, []Event{at(60*s-time.Millisecond, NoRoom)}, again(time.Millisecond)},
	"no room after the wait":   {minute, []Event{at(60*s, NoRoom)}, end},
	"no room without a wait":   {job, []Event{noRoom}, end},
	"no room for a try":        {tryRun, []Event{noRoom}, end},

	"an outage within the wait":    {minute, []Event{at(59*s, Outage)}, again(Pause)},
	"an outage beyond the wait":    {minute, []Event{at(60*s, Outage)}, end},
	"an outage under a try":        {tryRun, []Event{at(0, Outage)}, end},
	"an address that may be wrong": {job, []Event{at(0, Outage)}, end},
	"an outage after a loss":       {job, []Event{at(100*s, SessionLost), at(115*s, Outage)}, again(Pause)},
	"an outage beyond one TTL":     {job, []Event{at(100*s, SessionLost), at(116*s, Outage)}, end},
	"an outage after a give-back":  {plain, []Event{gaveBack, at(2*s, Outage)}, again(Pause)},

	"a lost session":                {minute, []Event{at(s, SessionLost)}, again(Pause)},
	"a lost session of a job":       {job, []Event{at(s, SessionLost)}, again(Pause)},
	"a lost session without a wait": {plain, []Event{at(s, SessionLost)}, end},
	"a lost session of a try":       {tryRun, []Event{at(s, SessionLost)}, end},
	"a lost session after the wait": {awaits, []Event{at(60*s, SessionLost)}, end},
	"a revoked grant":               {minute, []Event{at(s, Revoked)}, again(Pause)},
	"a revoked grant of a try":      {try, []Event{at(s, Revoked)}, end},
	"the same, if it persists":      {tryRun, []Event{at(s, Revoked)}, again(Pause)},

	"an expired grant":                {minute, []Event{at(s, GrantExpired)}, again(Pause)},
	"an expired grant of a job":       {job, []Event{at(s, GrantExpired)}, again(Pause)},
	"an expired grant without a wait": {plain, []Event{at(s, GrantExpired)}, end},
	"an expired grant of a try":       {tryRun, []Event{at(s, GrantExpired)}, end},
	"an expired grant after the wait": {awaits, []Event{at(60*s, GrantExpired)}, end},

	"a give-back":              {plain, []Event{{Kind: GaveBack, At: start, Pause: 80 * s}}, again(80 * s)},
	"a give-back near the end": {minute, []Event{{Kind: GaveBack, At: start, Pause: 80 * s}}, again(60 * s)},
	"then an interruption":     {minute, []Event{gaveBack, at(2*s, Interrupted)}, blame},
	"then a holder to the end": {minute, []Event{gaveBack, at(60*s, Busy)}, blame},
	"then a run to the end":    {awaits, []Event{gaveBack, at(60*s, KeyRunning).of(8)}, blame},
	"then a holder, for a try": {tryRun, []Event{gaveBack, at(2*s, Busy)}, blame},
	"then a run, for a try":    {tryRun, []Event{gaveBack, at(2*s, KeyRunning).of(8)}, blame},
	"then another host's run":  {awaits, []Event{gaveBack, at(2*s, KeyRunning).of(8)}, Step{Action: AwaitOutcome}},
	"then its success":         {awaits, []Event{gaveBack, at(60*s, KeySucceeded).of(8)}, end},
	"then its failure":         {awaits, []Event{gaveBack, at(2*s, KeyUndone).of(8)}, end},
	"then its own used key":    {awaits, []Event{gaveBack, at(2*s, KeyUndone).of(7)}, blame},
	"then its own running key": {awaits, []Event{gaveBack, at(2*s, KeyRunning).of(7)}, blame},
	"then its own used period": {minute, []Event{gaveBack, at(2*s, Closed)}, blame},
	"then another's period":    {minute, []Event{gaveBack.refunded(), at(2*s, Closed)}, end},
	"then a final error":       {minute, []Event{gaveBack, at(60*s, Final)}, end},
}

func TestNext(t *testing.T) {
	for name, c := range cases {
		var got Step
		for _, e := range c.events {
			got = c.wait.Next(e)
		}
		if got != c.want {
			t.Errorf("%s: got %+v, want %+v", name, got, c.want)
		}
	}
}

func TestOnlyAJobOutlastsAnOutageOfAServiceThatItHasReached(t *testing.T) {
	for want, w := range map[Step]Wait{again(Pause): job, end: plain} {
		w.Reached(start)
		if got := w.Next(at(14*s, Outage)); got != want {
			t.Errorf("got %+v, want %+v", got, want)
		}
	}
}
