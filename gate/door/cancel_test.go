package door_test

import (
	"context"
	"errors"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"holdfast/fence"
	"holdfast/gate/door"
	"holdfast/internal/testkit/logtest"
	"holdfast/internal/testkit/testutil"
)

// serveOnce runs a request of token 1 that ends in the given way, and returns when a newer
// token should arm.
func serveOnce(t *testing.T, d *door.Door, ending string) {
	v := mustEnter(t, d, 1)
	parent, cancel := context.WithTimeout(t.Context(), time.Second)
	if ending == "overtaken" {
		_, ctx, done := v.Stream(parent)
		context.AfterFunc(ctx, func() {
			done()
			v.Leave()
			cancel()
		})
		return
	}
	defer cancel()
	ctx, done := v.Context(parent)
	if strings.HasSuffix(ending, "stream") {
		_, ctx, done = v.Stream(parent)
	}
	switch ending {
	case "cancelled", "cancelled stream":
		cancel()
	case "deadline":
		<-ctx.Done()
	}
	done()
	v.Leave()
	v.Leave()
}

// A handler returns when its context ends, but its statement may go on in the database. By default,
// the next holder did not wait for it. After healthy work, it must not wait at all.
func TestAfterCancel(t *testing.T) {
	const maxRequest = time.Minute
	for _, ending := range []string{"completed", "completed stream", "cancelled", "cancelled stream", "deadline", "overtaken"} {
		for afterCancel, wait := range map[time.Duration]time.Duration{0: maxRequest, 20 * time.Second: 20 * time.Second} {
			synctest.Test(t, func(t *testing.T) {
				d := newDoor(t, door.Config{Marks: door.MemoryMarks(), MaxRequest: maxRequest, AfterCancel: afterCancel, Bound: time.Hour})
				serveOnce(t, d, ending)
				began := time.Now()
				mustEnter(t, d, 1).Leave() // the holder itself does not wait
				testutil.Check(t, errors.Join(d.Arm(t.Context(), token(2)), d.Arm(t.Context(), token(3))))
				if strings.HasPrefix(ending, "completed") {
					wait = 0
				}
				if took := time.Since(began); took != wait {
					t.Errorf("%s, AfterCancel %v: arming took %v, want %v", ending, afterCancel, took, wait)
				}
			})
		}
	}
}

func TestOnlyAFailureBeyondSlowFailureDelaysArming(t *testing.T) {
	const afterCancel = 20 * time.Second
	for option, limit := range map[time.Duration]time.Duration{0: 100 * time.Millisecond, time.Millisecond: time.Millisecond, 5 * time.Second: 5 * time.Second} {
		for takes, want := range map[time.Duration]time.Duration{limit: 0, limit + 1: afterCancel} {
			synctest.Test(t, func(t *testing.T) {
				d := newDoor(t, door.Config{Marks: door.MemoryMarks(), MaxRequest: afterCancel, SlowFailure: option, Bound: time.Hour})
				v := mustEnter(t, d, 1)
				<-time.After(takes)
				v.MarkFailed()
				v.Leave()
				began := time.Now()
				if err := d.Arm(t.Context(), token(2)); err != nil || time.Since(began) != want {
					t.Errorf("SlowFailure %v, a failure after %v: got %v after %v, want %v", limit, takes, err, time.Since(began), want)
				}
			})
		}
	}
}

func TestAfterCancelOutlastsARestart(t *testing.T) {
	path := filepath.Join(t.TempDir(), "marks.db")
	c := door.Config{Marks: mustOpen(t, path), MaxRequest: time.Nanosecond, AfterCancel: time.Hour, Bound: time.Minute}
	serveOnce(t, newDoor(t, c), "cancelled")
	if err := c.Marks.Close(t.Context()); !errors.Is(err, fence.ErrUndrained) {
		t.Errorf("Close got %v", err)
	}
	c.Marks = mustOpen(t, path)
	if err := newDoor(t, c).Arm(t.Context(), token(2)); !errors.Is(err, fence.ErrUndrained) {
		t.Errorf("Arm got %v", err)
	}
}

// The next holder waited for MaxRequest, and neither side said why.
func TestWaitForACancelledRequestIsLogged(t *testing.T) {
	for ending, want := range map[string]int{"completed": 0, "cancelled": 1} {
		synctest.Test(t, func(t *testing.T) {
			logger, log := logtest.New()
			config := door.Config{Lock: "invoices", Marks: door.MemoryMarks(), MaxRequest: time.Minute, Bound: time.Hour, Logger: logger}
			d := testutil.Must(door.New(t.Context(), config))(t)
			serveOnce(t, d, ending)
			testutil.Check(t, d.Arm(t.Context(), token(2)))
			<-time.After(time.Minute)
			if got := strings.Count(log.String(), "a newer token waits"); got != want {
				t.Errorf("%s: got %d warnings, want %d:\n%s", ending, got, want, log)
			}
		})
	}
}
