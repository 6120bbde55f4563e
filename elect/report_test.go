package elect_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"holdfast"
	"holdfast/elect"
	"holdfast/fence"
	"holdfast/internal/testkit/logtest"
	"holdfast/internal/testkit/testutil"
)

var errNoTable = errors.New("no such table")

func failTerm(context.Context, *holdfast.Grant) error { return errNoTable }

func (c *candidate) hasFailed(terms uint64, last error) {
	c.w.Helper()
	if s := c.Standing(); s.FailedTerms != terms || !errors.Is(s.LastError, last) {
		c.w.Errorf("%d failed terms and the last error %v, want %d and %v", s.FailedTerms, s.LastError, terms, last)
	}
}

// An election whose every term failed logged nothing.
func TestFailedTermsAreReportedWithoutALogger(t *testing.T) {
	log := logtest.CaptureDefault(t)
	inBubble(t, func(w *world) {
		c := w.candidate("a", elect.Options{}).run(failTerm)
		pass(62 * time.Second)
		c.hasFailed(13, errNoTable)
		testutil.Check(t, c.Check())
	})
	const line = `level=WARN msg="the function failed" election=office error="no such table" after=0s`
	if got := log.String(); got != line+"\n"+line+" suppressed=11\n" {
		t.Errorf("the log has:\n%s", got)
	}
}

func TestOnlyFailuresAreCountedAndLogged(t *testing.T) {
	for name, c := range map[string]struct {
		end      func(*candidate)
		terms    uint64
		last     error
		warnings int
	}{
		"step down":  {end: func(c *candidate) { _ = c.StepDown(context.Background()) }},
		"stop":       {end: (*candidate).quit},
		"close":      {end: func(c *candidate) { _ = c.locker.Close(context.Background()) }},
		"revocation": {end: func(c *candidate) { c.w.revoke(office) }, warnings: 1},
		"outage":     {end: func(c *candidate) { c.link.Cut() }, terms: 1, last: holdfast.ErrUnavailable, warnings: 2},
	} {
		t.Run(name, func(t *testing.T) {
			log := logtest.CaptureDefault(t)
			inBubble(t, func(w *world) {
				a := w.candidate("a", elect.Options{}).stand()
				c.end(a)
				pass(3 * ttl)
				a.hasFailed(c.terms, c.last)
			})
			if got := log.String(); strings.Count(got, "\n") != c.warnings {
				t.Errorf("want %d warnings:\n%s", c.warnings, got)
			}
		})
	}
}

// The acquire retries such a gate by itself, for a minute or until the deadline of Run's context.
func TestUnreachableGateIsReportedAtOnce(t *testing.T) {
	log := logtest.CaptureDefault(t)
	inBubble(t, func(w *world) {
		w.candidate("a", elect.Options{Acquire: w.unreachableFor(time.Hour, 0)}).stand().hasFailed(0, holdfast.ErrArm)
	})
	if got := log.String(); !strings.Contains(got, "cannot arm its gate") || !strings.Contains(got, "no route to the gate") {
		t.Errorf("the log has:\n%s", got)
	}
}

func TestLockersLoggerIsInherited(t *testing.T) {
	standard := logtest.CaptureDefault(t)
	inherited, lockerLog := logtest.New()
	own, ownLog := logtest.New()
	inBubble(t, func(w *world) {
		clock := func() time.Duration { return time.Since(w.start) }
		l := testutil.Must(holdfast.NewFencedLocker(w.service.Driver(), &holdfast.Options{Logger: inherited, Clock: clock}))(w)
		defer l.Close(context.Background())
		o := &elect.Options{StopOnFailure: true}
		_ = testutil.Must(elect.New(l, office, o))(w).Run(w.Context(), failTerm)
		plain := testutil.Must(elect.NewEfficiencyElector(l.Efficiency(), office, o))(w)
		_ = plain.Run(w.Context(), func(context.Context, *holdfast.Hold) error { return errNoTable })
		o.Logger = own
		_ = testutil.Must(elect.New(l, office, o))(w).Run(w.Context(), failTerm)
	})
	for log, terms := range map[string]int{lockerLog.String(): 2, ownLog.String(): 1, standard.String(): 0} {
		if strings.Count(log, "became primary") != terms || strings.Count(log, `WARN msg="the function failed"`) != terms {
			t.Errorf("want %d terms:\n%s", terms, log)
		}
	}
}

// The function's context ends a moment after that of Run.
func TestReturnAtAShutdownIsNoFailure(t *testing.T) {
	log := logtest.CaptureDefault(t)
	inBubble(t, func(w *world) {
		c := w.candidate("a", elect.Options{})
		ctx, stop := context.WithCancel(w.Context())
		defer stop()
		_ = c.Run(ctx, func(context.Context, *holdfast.Grant) error {
			stop()
			return ctx.Err()
		})
		c.hasFailed(0, nil)
	})
	if got := log.String(); got != "" {
		t.Errorf("the log has:\n%s", got)
	}
}

type gateWithoutTable struct{}

func (gateWithoutTable) Arm(context.Context, fence.Token) error { return errNoTable }

func TestBrokenGateIsTheLastError(t *testing.T) {
	log := logtest.CaptureDefault(t)
	inBubble(t, func(w *world) {
		o := elect.Options{Acquire: []holdfast.AcquireOption{holdfast.Arm(gateWithoutTable{})}}
		w.candidate("a", o).stand().hasFailed(0, errNoTable)
	})
	if got := log.String(); !strings.Contains(got, "cannot arm its gate") || !strings.Contains(got, errNoTable.Error()) {
		t.Errorf("the log has:\n%s", got)
	}
}
