package hostload

import (
	"crypto/rand"
	"testing"
	"testing/synctest"
	"time"
)

func TestAwaitTurn(t *testing.T) {
	const s, forever = time.Second, time.Hour
	for name, c := range map[string]struct {
		others                                 int
		takenFor, overloadFor, atLeast, atMost time.Duration
	}{
		"idle host":              {2, forever, 0, 0, 0},
		"load of other programs": {1, forever, forever, 0, 0},
		"a turn ends":            {2, 10 * s, forever, 10 * s, 14 * s},
		"the overload ends":      {2, forever, 10 * s, 10 * s, 14 * s},
		"stopped commands":       {2, forever, forever, time.Minute, 2 * time.Minute},
	} {
		synctest.Test(t, func(t *testing.T) {
			queue, start := rand.Text(), time.Now()
			for range c.others {
				time.AfterFunc(c.takenFor, awaitTurn(queue, 2, func() bool { return true }))
			}
			end := awaitTurn(queue, 2, func() bool { return time.Since(start) < c.overloadFor })
			defer end()
			if delay := time.Since(start); delay < c.atLeast || delay > c.atMost {
				t.Errorf("%s: the delay is %v, want %v to %v", name, delay, c.atLeast, c.atMost)
			}
			<-time.After(forever) // the others close their sockets
		})
	}
}

func TestRunnableThreads(t *testing.T) {
	for text, want := range map[string]int{"0.50 0.40 0.30 480/2100 31588\n": 480, "": 0, "other text": 0} {
		if got := runnableThreads([]byte(text)); got != want {
			t.Errorf("%q: got %d, want %d", text, got, want)
		}
	}
}
