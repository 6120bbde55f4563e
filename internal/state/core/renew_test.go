package core

import (
	"bytes"
	"os"
	"testing"
	"time"
)

const day = 24 * time.Hour

// yearlyJob is a lock whose keys are asked for as the days pass.
type yearlyJob struct {
	t   *testing.T
	s   *State
	now Clock
}

func newYearlyJob(t *testing.T, version uint32) *yearlyJob {
	s := New(Config{Version: version})
	mustApply(t, s, 0, Open{ID: 1, SecretHash: [32]byte{1}, TTL: time.Hour})
	return &yearlyJob{t: t, s: s}
}

// pass moves the clock, forgets what is due, and continues from a snapshot.
func (y *yearlyJob) pass(d time.Duration) {
	y.now += Clock(d)
	mustApply(y.t, y.s, y.now, ForgetRuns{Until: y.now})
	y.s = reload(y.t, y.s)
}

// ask requests a key, ends the run if there is one, and reports whether there was.
func (y *yearlyJob) ask(key string, remember time.Duration, fails bool) bool {
	last, _, _ := y.s.Lane(1, 0)
	c := Acquire{Session: 1, Request: Request{N: last.N + 1}, Lock: "job", OnceFor: key, Remember: remember}
	r := mustApply(y.t, y.s, y.now, c).Results[0]
	if r.Status == Granted {
		mustApply(y.t, y.s, y.now, Release{Session: 1, Grant: r.Grant.Number, Failed: fails})
	}
	return r.Status == Granted
}

// archive pushes the earlier runs out of the detailed ones.
func (y *yearlyJob) archive() {
	for i := range MaxRuns {
		y.ask(date(i), MaxPeriod, false)
	}
}

func (y *yearlyJob) run(key string) *Run { return y.s.findRun(y.s.jobOf("job"), key) }

// A key was forgotten 45 days after its run, so a daily request for a yearly key ran it nine times.
func TestDailyRequestsRunAYearlyKeyOnce(t *testing.T) {
	for name, c := range map[string]struct {
		version         uint32
		first, later    time.Duration
		fails, archived bool
		runs            int
	}{
		"succeeded":            {RenewalVersion, DefaultRemember, DefaultRemember, false, false, 1},
		"failed":               {RenewalVersion, DefaultRemember, DefaultRemember, true, false, 1},
		"archived":             {RenewalVersion, DefaultRemember, DefaultRemember, false, true, 1},
		"archived with detail": {RenewalVersion, DefaultRemember, DefaultRemember, true, true, 1},
		"a chosen window":      {RenewalVersion, 30 * day, 30 * day, false, false, 13},
		"a window from now on": {RenewalVersion, DefaultRemember, 100 * day, false, false, 5},
		"a window until now":   {RenewalVersion, 100 * day, DefaultRemember, false, false, 2},
		"an older version":     {LargeArchiveVersion, DefaultRemember, DefaultRemember, false, false, 9},
	} {
		t.Run(name, func(t *testing.T) {
			y := newYearlyJob(t, c.version)
			y.ask("2027", c.first, c.fails)
			if c.archived {
				y.archive()
			}
			runs := 1
			for range 364 {
				y.pass(day)
				if y.ask("2027", c.later, c.fails) {
					runs++
				}
			}
			if runs != c.runs {
				t.Errorf("the key ran %d times, want %d", runs, c.runs)
			}
		})
	}
}

func TestRenewalBeginsAtHalfTheTimeAndChangesOnlyTheRetention(t *testing.T) {
	for _, archived := range []bool{false, true} {
		y := newYearlyJob(t, RenewalVersion)
		y.pass(day)
		y.ask("2027", DefaultRemember, false)
		if archived {
			y.archive()
		}
		want := *y.run("2027")
		y.pass(DefaultRemember/2 - time.Millisecond)
		y.ask("2027", DefaultRemember, false)
		if got := y.run("2027"); *got != want {
			t.Fatalf("before half of the time: %+v, want %+v", got, want)
		}
		y.pass(time.Millisecond)
		before := y.s.Clone()
		hash := before.Hash()
		y.ask("2027", DefaultRemember, false)
		want.renewed = y.now
		if before.Hash() != hash {
			t.Error("the renewal has changed a copy of the state")
		}
		y.pass(DefaultRemember - time.Millisecond)
		if got := y.run("2027"); got == nil || *got != want {
			t.Fatalf("just before the renewed time ends: %+v, want %+v", got, want)
		}
		y.pass(time.Millisecond)
		if got := y.run("2027"); got != nil {
			t.Errorf("a key that nobody asks for is still remembered: %+v", got)
		}
	}
}

func TestRenewedKeyStaysRenewedInTheArchive(t *testing.T) {
	y := newYearlyJob(t, RenewalVersion)
	y.ask("2027", DefaultRemember, false)
	y.pass(30 * day)
	y.ask("2027", DefaultRemember, false)
	y.archive()
	for range 3 {
		y.pass(40 * day)
		if y.ask("2027", DefaultRemember, false) {
			t.Fatal("the key ran again")
		}
	}
}

// version12State has renewed runs inside and outside the archive, a value that a put has published,
// an era, and the record of a call that changed nothing.
func version12State(t *testing.T) *State {
	y := newYearlyJob(t, RenewalVersion)
	y.ask("archived", DefaultRemember, true)
	y.archive()
	y.ask("listed", DefaultRemember, false)
	y.pass(30 * day)
	y.ask("archived", DefaultRemember, false)
	y.ask("listed", DefaultRemember, false)
	g := mustApply(t, y.s, y.now, Acquire{Session: 1, Request: Request{1, 1}, Lock: "primary"}).Results[0].Grant
	mustApply(t, y.s, y.now, Put{Lock: "primary", Value: []byte("here"), Token: g.Generation, Publish: true})
	mustApply(t, y.s, y.now, SetTime{UnixMilli: 1e12}, SetTime{UnixMilli: 2e12})
	mustApply(t, y.s, y.now, Audit{AuditCall{Call: "revoke", Outcome: AuditUnchanged, Count: 1}})
	return y.s
}

func TestStoredStateOfVersion12(t *testing.T) {
	const path = "testdata/state_v12.bin"
	want := version12State(t)
	if *rewriteGolden {
		if err := os.WriteFile(path, encoded(t, want), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	stored, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	s, err := Decode(bytes.NewReader(stored))
	if err != nil {
		t.Fatal(err)
	}
	if s.Hash() != want.Hash() {
		t.Error("the same commands no longer give the stored state")
	}
	y := &yearlyJob{t: t, s: s, now: Clock(30 * day)}
	y.pass(40 * day)
	if y.run("archived") == nil || y.run("listed") == nil {
		t.Error("a renewal was not stored")
	}
}

func TestKeyOfVersion11IsRenewedAfterTheUpgrade(t *testing.T) {
	y := newYearlyJob(t, LargeArchiveVersion)
	y.ask("2027", DefaultRemember, false)
	y.pass(44 * day)
	mustApply(t, y.s, y.now, SetVersion{Version: RenewalVersion})
	for range 2 {
		if y.ask("2027", DefaultRemember, false) {
			t.Fatal("the key ran again")
		}
		y.pass(44 * day)
	}
}
