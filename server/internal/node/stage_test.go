package node

import (
	"errors"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"holdfast/internal/node/nodeloop"
)

func TestSnapshotPacingIsBounded(t *testing.T) {
	for name, c := range map[string]struct {
		writes     int
		work, want time.Duration // for each write; of rest in all
		logged     int64
	}{
		"no time passes":     {1000, 0, 0, 0},
		"twice the work":     {1000, workSlice / 2, 1000 * workSlice, 0},
		"slow machine":       {10, time.Second, 10 * maxRest, 0},
		"huge state":         {20_000, workSlice, maxTotalRest, 0},
		"the log grows fast": {1000, workSlice, 0, hurryBytes},
	} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			w := &pacedWriter{stager: &stager{now: func() time.Duration { return time.Since(began) }}, file: io.Discard}
			w.logged.Store(c.logged)
			for range c.writes {
				<-time.After(c.work)
				if _, err := w.Write(nil); err != nil {
					t.Fatal(err)
				}
			}
			work := time.Duration(c.writes) * c.work
			if rest := time.Since(began) - work; rest != c.want || w.pace.rested != rest || w.pace.encoding != work {
				t.Errorf("%s: rested for %v, want %v; recorded %+v", name, rest, c.want, w.pace)
			}
			w.closing.Store(true)
			if _, err := w.Write(nil); !errors.Is(err, nodeloop.ErrStopped) {
				t.Errorf("%s: a write while the node stops: %v", name, err)
			}
		})
	}
}
