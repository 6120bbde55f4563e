//go:build integration

package pglock_test

import (
	"bytes"
	"context"
	"database/sql"
	"path"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"holdfast/internal/testkit/faultproxy"
	"holdfast/internal/testkit/pgtest"
	"holdfast/internal/testkit/testutil"
	"holdfast/internal/testkit/testwait"
)

// countPolls returns the address of a new database behind a pooler, and an operator's way to it.
func countPolls(t *testing.T) (address string, db *sql.DB, polls *atomic.Int64) {
	polls = new(atomic.Int64)
	address = throughFilter(t, pgtest.Shared(t).TransactionPooler(t, "postgres"), func(*faultproxy.Conn) faultproxy.Filter {
		return func(_ faultproxy.Direction, data []byte) []byte {
			polls.Add(int64(bytes.Count(data, []byte(`"action":"acquire"`))))
			return data
		}
	})
	db = testutil.OpenDB(t, "pgx", pgtest.Shared(t).DSN(strings.TrimSuffix(path.Base(address), "?sslmode=disable")))
	return address, db, polls
}

// Behind a pooler, each granted lock was idle until its waiter's next regular poll.
func TestWaiterPollsEarlyWhileGrantsAreQuick(t *testing.T) {
	t.Parallel()
	address, db, polls := countPolls(t)
	holder := testutil.Must(connect(t, address, patient).Acquire(t.Context(), "a"))(t)
	waiter := connect(t, address, patient)
	began := time.Now()
	done := make(chan error, 1)
	go func() {
		_, err := waiter.Acquire(context.Background(), "a")
		done <- err
	}()
	// Regular polls are at least 75 ms apart, so no stall lets them reach this count.
	testwait.Until(t, "early polls", func() bool {
		testutil.Must(db.Exec(`UPDATE holdfast.holdfast_request SET ticket = ticket + 100, since = now() WHERE state = 'held'`))(t)
		return polls.Load() > 10+time.Since(began).Milliseconds()/75
	})
	testutil.Check(t, holder.Release(t.Context()))
	testutil.Check(t, <-done)
}

// Forty idle waiters kept the database busy.
func TestWaiterThatIsFarBackPollsRarely(t *testing.T) {
	t.Parallel()
	address, db, polls := countPolls(t)
	run := statements(t, db, "holdfast")
	waiter := connect(t, address, patient)
	run(`SELECT @.holdfast_open(7, 'crowd', 3600000, 'channel', '', '')`,
		`SELECT @.holdfast_acquire('crowd', i, 1, 'a', false) FROM generate_series(0, 40) AS i`,
		`UPDATE @.holdfast_request SET since = now() - interval '1 h'`)
	done := make(chan error, 1)
	go func() { done <- waiter.Run(context.Background(), "a", succeed) }()
	// It finds the pooler only once it waits. A stall can only make these polls take longer.
	testwait.Until(t, "rare polls", func() bool {
		before, began := polls.Load(), time.Now()
		testwait.Until(t, "three polls", func() bool { return polls.Load() >= before+3 })
		return time.Since(began) > time.Second
	})
	run(`SELECT @.holdfast_end('crowd')`)
	testutil.Check(t, <-done)
}
