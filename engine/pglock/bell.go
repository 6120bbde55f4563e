package pglock

import (
	"context"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/jackc/pgx/v5"
)

// unheard is how often a waiter looks while nobody can tell it: through a
// pooler, and while there is no connection to listen on.
const unheard = 100 * time.Millisecond

// A bell wakes those who wait when their request is granted. It listens on a
// connection of its own, which belongs to no pool, from the first wait on.
type bell struct {
	channel string
	route   func() *route
	open    context.Context // ends with the engine
	brief   bool            // it listens only while a request waits
	running sync.WaitGroup

	mu struct {
		sync.Mutex
		hears   bool
		stop    context.CancelFunc       // ends the listener; nil if there is none
		waiters map[chan struct{}]string // and the request that each waits for
	}
}

func newBell(open context.Context, current func() *route, brief bool) *bell {
	b := &bell{channel: "holdfast_" + newID(), route: current, open: open, brief: brief}
	b.mu.waiters = make(map[chan struct{}]string)
	return b
}

// close waits until nobody listens. The engine has ended.
func (b *bell) close() {
	b.mu.Lock() // after this, wait sees that the engine has ended
	b.stopListening()
	b.mu.Unlock()
	b.running.Wait()
}

// stopListening requires b.mu.
func (b *bell) stopListening() {
	if b.mu.stop != nil {
		b.mu.stop()
		b.mu.stop = nil
	}
}

// expect returns a channel that gets something whenever the request should be
// looked at. The caller calls forget.
func (b *bell) expect(request string) (rung <-chan struct{}, forget func()) {
	c := make(chan struct{}, 1)
	b.mu.Lock()
	defer b.mu.Unlock()
	b.mu.waiters[c] = request
	return c, func() {
		b.mu.Lock()
		defer b.mu.Unlock()
		delete(b.mu.waiters, c)
		if b.brief && len(b.mu.waiters) == 0 {
			b.stopListening()
		}
	}
}

// wait returns when the request should be looked at again, or ctx's error.
func (b *bell) wait(ctx context.Context, rung <-chan struct{}, ttl time.Duration) error {
	b.mu.Lock()
	if b.mu.stop == nil && b.open.Err() == nil {
		listening, stop := context.WithCancel(b.open)
		b.mu.stop = stop
		b.running.Go(func() { b.listen(listening) })
	}
	pause := min(unheard, ttl/10)
	if b.mu.hears { // a bell can still be missed, and no bell rings for a dead holder
		pause = ttl / 10
	}
	b.mu.Unlock()
	timer := time.NewTimer(pause*3/4 + rand.N(pause/4))
	defer timer.Stop()
	select {
	case <-rung:
	case <-timer.C:
	case <-ctx.Done():
		return ctx.Err()
	}
	return nil
}

// ring wakes those who wait for a request, or all.
func (b *bell) ring(request string, all bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for c, r := range b.mu.waiters {
		if all || r == request {
			select {
			case c <- struct{}{}:
			default: // it will look anyway
			}
		}
	}
}

func (b *bell) setHears(hears bool) {
	b.mu.Lock()
	b.mu.hears = hears
	b.mu.Unlock()
	b.ring("", true)
}

// listen listens until ctx ends, or there turns out to be a pooler.
func (b *bell) listen(ctx context.Context) {
	again := time.NewTicker(time.Second)
	defer again.Stop()
	for !b.hear(ctx) {
		select {
		case <-again.C:
		case <-ctx.Done():
			return
		}
	}
}

// hear listens on one connection for as long as it and its route live. It reports
// whether it makes no sense to try again.
func (b *bell) hear(listening context.Context) (never bool) {
	r := b.route()
	listening, stop := context.WithCancel(listening)
	defer stop()
	defer context.AfterFunc(r.ctx, stop)()
	ctx, cancel := context.WithTimeout(listening, 10*time.Second)
	defer cancel()
	var config *pgx.ConnConfig
	if withConn(ctx, r.db, func(c *pgx.Conn) error { config = c.Config(); return nil }) != nil {
		return false
	}
	config.OnNotification = nil // else that of the pool's connection would get ours
	conn, err := pgx.ConnectConfig(ctx, config)
	if err != nil {
		return false
	}
	defer func() {
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		defer cancel()
		_ = conn.Close(ctx) // it goes either way
	}()
	var pid uint32
	if err := conn.QueryRow(ctx, `SELECT pg_backend_pid()`, pgx.QueryExecModeExec).Scan(&pid); err != nil {
		return false
	}
	if pid != conn.PgConn().PID() {
		return true // a pooler answered our greeting, and a session of its own our question
	}
	if _, err := conn.Exec(ctx, "LISTEN "+b.channel); err != nil {
		return false
	}
	b.setHears(true)
	defer b.setHears(false)
	for {
		n, err := conn.WaitForNotification(listening)
		if err != nil {
			return false
		}
		b.ring(n.Payload, false)
	}
}
