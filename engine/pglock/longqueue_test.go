//go:build integration

package pglock_test

import (
	"bytes"
	"fmt"
	"path"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"holdfast/engine/cluster"
	"holdfast/internal/engine/pgruns"
	"holdfast/internal/testkit/faultproxy"
	"holdfast/internal/testkit/pgtest"
	"holdfast/internal/testkit/testutil"
	"holdfast/internal/testkit/testwait"
)

// Whenever the listener came or went, every waiter polled, and a granted waiter's poll queued behind theirs.
func TestPollsDoNotGrowWithTheQueue(t *testing.T) {
	t.Parallel()
	const waiters, permits = 500, 10
	var asks atomic.Int64
	target := fmt.Sprint("127.0.0.1:", pgtest.Shared(t).Port())
	address := throughFilter(t, target, func(*faultproxy.Conn) faultproxy.Filter {
		return func(_ faultproxy.Direction, data []byte) []byte {
			asks.Add(int64(bytes.Count(data, []byte(`"action":"acquire"`))))
			return data
		}
	})
	db := testutil.OpenDB(t, "pgx", pgtest.Shared(t).DSN(strings.TrimSuffix(path.Base(address), "?sslmode=disable")))
	l := connect(t, address, patient)
	permit := option(t, cluster.AcquireOptions{Limit: permits})
	statements(t, db, "holdfast")(
		fmt.Sprintf(`SELECT @.holdfast_open(%d, 'crowd', 3600000, 'channel', '', '')`, pgruns.Protocol),
		fmt.Sprintf(`SELECT @.holdfast_acquire('crowd', i, 1, 'api', false, %d)
			FROM generate_series(1, %[1]d) AS i`, permits))

	began := time.Now()
	var group sync.WaitGroup
	for range waiters {
		group.Go(func() {
			if err := l.Run(t.Context(), "api", succeed, permit); err != nil {
				t.Error(err)
			}
		})
	}
	const queued = `SELECT count(*) FROM @.holdfast_request WHERE state = 'waiting'`
	testwait.Until(t, "the queue", func() bool { return number(t, db, queued) == waiters })
	const endListener = `SELECT count(pg_terminate_backend(pid, 60000)) FROM pg_stat_activity
		WHERE datname = current_database() AND state = 'idle' AND query ~ '^SELECT \S+holdfast_listen'`
	for range 2 {
		testwait.Until(t, "the listener", func() bool { return number(t, db, endListener) == 1 })
	}
	// No notification reports these grants.
	statements(t, db, "holdfast")(`SELECT @.holdfast_end('crowd')`)
	group.Wait()

	// Each waiter asks once, and fetches its grant. The other polls depend only on the time.
	const pollsPerSecond = 100
	most := waiters/2 + pollsPerSecond*time.Since(began).Seconds()
	if polls := asks.Load() - 2*waiters; float64(polls) > most {
		t.Errorf("%d waiters made %d further polls, want at most %.0f", waiters, polls, most)
	}
}
