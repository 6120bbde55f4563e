package core

import (
	"bytes"
	"testing"
	"time"
)

const noon = int64(1_800_000_000_000)

func grantOf(t *testing.T, s *State, at Clock, lane uint32, lock string) *Grant {
	t.Helper()
	return mustApply(t, s, at, Acquire{Session: 1, Request: Request{lane, 1}, Lock: lock}).Results[0].Grant
}

// The state kept only the last correction, and applied it to everything that had happened before.
func TestTimeOfAGrantNeverChanges(t *testing.T) {
	s := newYearlyJob(t, RenewalVersion).s
	mustApply(t, s, 0, SetTime{UnixMilli: noon})
	second := Clock(time.Second)
	before := grantOf(t, s, second, 1, "before")
	mustApply(t, s, second, SetTime{UnixMilli: noon + 61_000}) // the clock has stood still for a minute
	after := grantOf(t, s, second, 2, "after")
	now := second
	for i := range int64(2 * erasKept) {
		now += second
		mustApply(t, s, now, SetTime{UnixMilli: noon + 100_000 + i*5000})
	}
	if n := len(s.calendar.eras); n != erasKept {
		t.Errorf("the calendar has %d eras, want %d", n, erasKept)
	}
	s, err := Decode(bytes.NewReader(encoded(t, s)))
	if err != nil {
		t.Fatal(err)
	}
	for g, want := range map[*Grant]int64{before: noon + 1000, after: noon + 61_000} {
		if got := s.Calendar().GrantedUnixMilli(g); got != want {
			t.Errorf("%q was granted at %d, want %d", g.Lock, got, want)
		}
	}
}

// A hold that a crash made seem short left no record.
func TestEndingIncludesTheTimeThatTheClockLost(t *testing.T) {
	s := newYearlyJob(t, RenewalVersion).s
	mustApply(t, s, 0, SetTime{UnixMilli: noon})
	g := grantOf(t, s, 0, 1, "a")
	got := mustApply(t, s, 1, SetTime{UnixMilli: noon + 60_000}, Release{Session: 1, Grant: g.Number}).Endings
	if len(got) != 1 || got[0].Held != time.Minute || got[0].GrantedUnixMilli != noon {
		t.Errorf("got %+v, want a hold of a minute", got)
	}
}

func TestRecordNamesEachOperator(t *testing.T) {
	byAnn := Revoke{Lock: "a", Grant: 1, Cause: ByOperator, By: "ann"}
	nowByBob := Revoke{Lock: "a", Grant: 1, Cause: ByOperator, By: "bob", Now: true}
	for name, c := range map[string]struct {
		commands           []Command
		revokedBy, freedBy string
	}{
		"at once":              {[]Command{nowByBob}, "bob", ""},
		"freed by the leader":  {[]Command{byAnn, Revoke{Lock: "a", Grant: 1, Free: true}}, "ann", ""},
		"released":             {[]Command{byAnn, Release{Session: 1, Grant: 1}}, "ann", ""},
		"freed by another":     {[]Command{byAnn, nowByBob}, "ann", "bob"},
		"expelled by another":  {[]Command{byAnn, End{ID: 1, Operator: true, By: "bob"}}, "ann", "bob"},
		"after a maximum hold": {[]Command{Revoke{Lock: "a", Grant: 1, Cause: ByMaxHold}, nowByBob}, "", "bob"},
	} {
		s := newYearlyJob(t, RenewalVersion).s
		grantOf(t, s, 0, 1, "a")
		endings := mustApply(t, s, 0, c.commands...).Endings
		last := endings[len(endings)-1]
		if last.By != c.revokedBy || last.FreedBy != c.freedBy {
			t.Errorf("%s: the record has %q and %q", name, last.By, last.FreedBy)
		}
		ended, _ := s.EndedGrants("a", 1)
		if revokedBy, freedBy := ended[0].Operators(); revokedBy != c.revokedBy || freedBy != c.freedBy {
			t.Errorf("%s: the events have %q and %q", name, revokedBy, freedBy)
		}
		for _, told := range s.Revocations(1) {
			if told.By != c.revokedBy {
				t.Errorf("%s: the holder is told of %q", name, told.By)
			}
		}
	}
}

func TestRepeatedCallIsAuditedAsUnchanged(t *testing.T) {
	record := Audit{AuditCall{Call: "call", Count: 1}}
	for _, c := range []Command{
		Revoke{Lock: "a", Grant: 1, Cause: ByOperator},
		Revoke{Lock: "a", Grant: 1, Cause: ByOperator, Now: true},
		DeclareJob{SetJob: SetJob{Lock: "job", Schedule: Schedule{Every: time.Hour}}},
		DismissFailures{Lock: "job"},
		RetireJob{Lock: "job"},
	} {
		// Members of the earlier version must agree with this one.
		for version, want := range map[uint32]AuditOutcome{LargeArchiveVersion: AuditDone, RenewalVersion: AuditUnchanged} {
			s := newYearlyJob(t, version).s
			grantOf(t, s, 0, 1, "a")
			mustApply(t, s, 0,
				Acquire{Session: 1, Request: Request{2, 1}, Lock: "job", OnceFor: "monday", Remember: DefaultRemember},
				Release{Session: 1, Grant: 2, Failed: true})
			mustApply(t, s, 0, c, record, c, record)
			if got := s.Audits(2); got[0].Outcome != AuditDone || got[1].Outcome != want {
				t.Errorf("%+v at version %d: got %+v", c, version, got)
			}
		}
	}
}
