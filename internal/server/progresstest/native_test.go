package progresstest

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"holdfast"
	"holdfast/engine/cluster"
	"holdfast/internal/testkit/lockertest"
)

const (
	ttl     = 10 * time.Second
	workers = 2
	// pace is the pause between two operations of a worker.
	pace = 300 * time.Millisecond
	// largeValue exceeds the packet size limit of the faults.
	largeValue = 2000
)

// dial starts a Go client that knows all members. It is closed when use returns.
func (r *run) dial(name string, ttl time.Duration, use func(*cluster.Client)) {
	c, err := cluster.Dial(r.ctx, strings.Join(addrs(r.members, clientPort), ","), &cluster.Options{
		TTL: ttl, Label: name, Dialer: dialer(r.newClientHost(name)), Logger: r.logger(name),
		Clock: r.now,
	})
	if err != nil {
		r.failf("%s cannot connect: %v", name, err)
		return
	}
	r.tasks.Go(func() {
		use(c)
		_ = lockertest.Close(c)
	})
}

// startHolder holds one lock to the end, and does nothing else.
func (r *run) startHolder(name string) {
	r.dial(name, ttl, func(c *cluster.Client) { r.hold(c, name)() })
}

// startCommand holds a lock as holdfast run does, which ends its command a grace period
// before the lease runs out.
func (r *run) startCommand(name string) {
	_, grace, _ := holdfast.RunTiming(ttl, 0)
	r.dial(name, ttl, func(c *cluster.Client) {
		err := c.Locker().Run(r.ctx, "held/"+name, func(_ context.Context, g *holdfast.Grant) error {
			for pass(r.ctx, checkInterval) {
				if left := g.Deadline(); left <= grace {
					return fmt.Errorf("only %v of the lease are left", left)
				}
			}
			return nil
		})
		if r.ctx.Err() == nil {
			r.failf("%s lost its lock: %v", name, err)
		}
	})
}

// hold takes a lock. The function that it returns watches over it until the run ends.
func (r *run) hold(c *cluster.Client, name string) (watch func()) {
	g, err := c.Locker().Acquire(r.ctx, "held/"+name)
	if err != nil {
		r.failf("%s cannot acquire its lock: %v", name, err)
		return func() {}
	}
	r.checkService(g)
	return func() {
		select {
		case <-g.Context().Done():
			r.failf("%s lost its lock: %v", name, g.Err())
		case <-r.ctx.Done():
		}
		_ = g.Release(r.ctx)
	}
}

// checkService fails the run if grants come from two services.
func (r *run) checkService(g *holdfast.Grant) {
	r.mu.Lock()
	previous := r.service
	r.service = new(g.Token())
	r.mu.Unlock()
	if got := g.Token().Domain; previous != nil && got != previous.Domain {
		r.failf("unsafe: clients got grants from two services, %v and %v", previous.Domain, got)
	}
}

// startShortSession keeps a session with the smallest TTL open. It may lose its lock,
// but must not harm the others.
func (r *run) startShortSession() {
	r.dial("short", time.Second, func(c *cluster.Client) {
		for pass(r.ctx, pace) {
			if g, err := c.Locker().Acquire(r.ctx, "short"); err == nil {
				select {
				case <-g.Context().Done():
				case <-r.ctx.Done():
				}
				_ = g.Release(r.ctx)
			}
		}
	})
}

// contendedLock is what the workers know about the lock that they compete for.
type contendedLock struct {
	mu     sync.Mutex
	holder *holdfast.Grant
}

// granted checks that tokens rise, and that the previous holder's grant has ended.
func (l *contendedLock) granted(r *run, g *holdfast.Grant) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if old := l.holder; old != nil && (old.Err() == nil || g.Token().Number <= old.Token().Number) {
		r.failf("unsafe: token %d was granted after token %d, whose grant reports %v", g.Token().Number, old.Token().Number, old.Err())
	}
	l.holder = g
}

// startWorker takes and releases locks in a loop, which upgrades its connection. A
// round takes the worker's own lock, with a large value, and then tries the contended one.
func (r *run) startWorker(name string, contended *contendedLock, watched *deliveries) {
	r.dial(name, ttl, func(c *cluster.Client) {
		var holding sync.WaitGroup
		defer holding.Wait()
		holding.Go(r.hold(c, name))
		own := r.expectProgress(name + "'s grants")
		for pass(r.ctx, pace) {
			g, err := c.Acquire(r.ctx, "work/"+name, cluster.AcquireOptions{Value: make([]byte, largeValue)})
			if err == nil {
				own.progress()
				r.checkService(g)
				r.rounds.Add(1)
				watched.expect(int64(g.Token().Number))
				_ = g.Release(r.ctx)
				g, err = c.Locker().TryAcquire(r.ctx, "contended")
			}
			switch {
			case err == nil:
				own.progress()
				contended.granted(r, g)
				pass(r.ctx, pace)
				_ = g.Release(r.ctx)
			case errors.Is(err, holdfast.ErrBusy):
				own.progress()
			case r.ctx.Err() == nil:
				r.logf("%s: %v", name, err)
			}
		}
	})
}

// startLockWatch follows the workers' grants.
func (r *run) startLockWatch(watched *deliveries) {
	r.dial("watcher", ttl, func(c *cluster.Client) {
		for ; r.ctx.Err() == nil; pass(r.ctx, pace) {
			r.watchLocks(r.ctx, c, watched)
		}
	})
}

func (r *run) watchLocks(ctx context.Context, c *cluster.Client, watched *deliveries) {
	defer watched.ended()
	for batch, err := range c.Watch(ctx, cluster.WatchOptions{Prefix: "work/"}) {
		if err != nil {
			r.logf("the lock watch ended: %v", err)
			return
		}
		for _, e := range batch.Events {
			if e.Kind == "granted" {
				watched.delivered(int64(e.Token.Number))
			}
		}
		watched.established()
	}
}
