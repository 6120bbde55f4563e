package pglock

import (
	"context"
	"fmt"
	"strconv"
	"sync"
	"time"

	"github.com/jackc/pgx/v5"

	"holdfast/internal/base/input/pgaddr"
	"holdfast/internal/base/sleep"
)

// The pool of a locker that owns its connections. Its statements are short, so a few serve many
// goroutines.
const (
	mostConnections = 10
	// fewestConnections has one for acquires, one for releases and one for keepalives.
	fewestConnections = 3
	ownIdleTime       = time.Minute

	// shrinkInterval is the period whose demand decides how many connections stay.
	shrinkInterval = time.Second
	// spareTime is how long a second connection outlasts its last use. It exceeds the default
	// keepalive interval, or each keepalive beside a busy goroutine would need a login.
	spareTime = 3 * time.Second
)

// poolLimit returns the size of the pool for the value of pool_max_conns, or the default with an
// error. The application's pool often has the same address, so a high value is not meant for us.
func poolLimit(setting string) (int, error) {
	if setting == "" {
		return mostConnections, nil
	}
	n, err := strconv.Atoi(setting)
	if err != nil || n < 1 {
		return mostConnections, fmt.Errorf("%s must be a whole number above 0", pgaddr.PoolLimitKeyword)
	}
	return min(max(n, fewestConnections), mostConnections), nil
}

// shrinkPool closes the idle connections that a burst has left, until the engine ends. The pool's
// own settings cannot do that: a low limit on idle connections makes a burst log in again and
// again, and a short idle time would close the connection of the keepalives too.
func (e *engine) shrinkPool(limit int) {
	var lastOverlap time.Time
	for sleep.For(e.open, shrinkInterval) {
		needed := max(int(e.share.peak.Swap(e.share.calls.Load())), 1)
		if needed > 1 {
			lastOverlap = time.Now()
		} else if time.Since(lastOverlap) < spareTime {
			needed = 2
		}
		e.db.SetMaxIdleConns(needed)
		e.db.SetMaxIdleConns(limit)
	}
}

// isUnanswered reports whether a failed call has waited for so long that its connection may be silent.
func isUnanswered(ctx context.Context, function string, waited time.Duration) bool {
	if function == "keepalive" { // with a short TTL, it has less time than a slow statement
		return ctx.Err() != nil && waited >= slowStatement/5
	}
	return waited >= slowStatement
}

// dropSilentConnections pings all idle connections at once, in the background. pgx closes those
// that do not answer. A firewall or a failover silences them together, and each would otherwise
// cost one keepalive. Those that work stay, because the database may refuse a new login.
func (e *engine) dropSilentConnections(waited time.Duration) {
	if !e.checkingIdle.CompareAndSwap(false, true) {
		return
	}
	r := e.route.Load()
	ctx, cancel := context.WithTimeout(r.ctx, min(waited, time.Second))
	var pings sync.WaitGroup
	for range r.db.Stats().Idle {
		pings.Go(func() {
			_ = withConn(ctx, r.db, func(c *pgx.Conn) error { return c.Ping(ctx) })
		})
	}
	go func() {
		pings.Wait()
		cancel()
		e.checkingIdle.Store(false)
	}()
}
