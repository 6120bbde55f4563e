package majority

import (
	"context"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"
)

// A bell tells those who wait for a lock what one server says about its key. All
// share one connection, which is opened when somebody first waits, and kept until
// the driver is closed. While it is broken messages are lost, so once it is back
// everybody is told that there may have been any.
type bell struct {
	node *node

	mu struct {
		sync.Mutex
		changed chan struct{} // holds one; nil until somebody listened
		ears    map[string]map[*ear]bool
		on      map[string]bool // what the server is asked to tell about
		look    map[string]bool // where ears and on may differ
	}
}

// listen has e told what the server says about the key: also at once, or as soon
// as no message can be missed, that one may have been.
func (b *bell) listen(key string, e *ear) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.mu.changed == nil {
		b.mu.changed = make(chan struct{}, 1)
		b.mu.ears = make(map[string]map[*ear]bool)
		b.mu.on, b.mu.look = make(map[string]bool), make(map[string]bool)
		go b.run(b.mu.changed)
	}
	if b.mu.ears[key] == nil {
		b.mu.ears[key] = make(map[*ear]bool)
	}
	b.mu.ears[key][e] = true
	if b.mu.on[key] {
		e.tell("")
	}
	b.mu.look[key] = true
	ring(b.mu.changed)
}

// leave ends listen.
func (b *bell) leave(key string, e *ear) {
	b.mu.Lock()
	defer b.mu.Unlock()
	delete(b.mu.ears[key], e)
	if len(b.mu.ears[key]) == 0 {
		delete(b.mu.ears, key)
		b.mu.look[key] = true
		ring(b.mu.changed)
	}
}

// run subscribes on each route of the node in turn.
func (b *bell) run(changed <-chan struct{}) {
	for {
		r := b.node.route.Load()
		b.subscribe(r, changed)
		if b.node.route.Load() == r { // the driver or the client was closed
			return
		}
		b.mu.Lock()
		clear(b.mu.on)
		for key := range b.mu.ears {
			b.mu.look[key] = true
		}
		ring(b.mu.changed)
		b.mu.Unlock()
	}
}

func (b *bell) subscribe(r *route, changed <-chan struct{}) {
	ctx := context.Background()
	line := r.client.Subscribe(ctx)
	defer func() { go line.Close() }() // it blocks while a silent server is dialed
	// Commands may still work on old connections while the name leads new ones to a
	// silent address.
	unconfirmed := time.AfterFunc(time.Second, func() {
		ctx, cancel := context.WithTimeout(r.ctx, openBound)
		defer cancel()
		_, _ = b.node.findPrimary(ctx, false) // else waiters look when the key expires
	})
	defer unconfirmed.Stop()
	unconfirmed.Stop() // until there is a subscription
	heard := line.ChannelWithSubscriptions()
	for {
		select {
		case <-r.ctx.Done():
			return
		case <-changed:
			// The line remembers what it is to listen to, also if it is
			// broken now. If it breaks right then, it may come back without
			// these, and has noted them only after that: so they are said again.
			more, less := b.changes()
			if len(more) > 0 {
				unconfirmed.Reset(time.Second)
			}
			if len(more) > 0 && line.Subscribe(ctx, more...) != nil && r.ctx.Err() == nil {
				_ = line.Subscribe(ctx, more...)
			}
			if len(less) > 0 {
				_ = line.Unsubscribe(ctx, less...)
			}
		case m, ok := <-heard:
			if !ok {
				return
			}
			switch m := m.(type) {
			case *redis.Subscription:
				unconfirmed.Stop()
				b.tell(m.Channel, "")
			case *redis.Message:
				b.tell(m.Channel, m.Payload)
			}
		}
	}
}

// changes says what the server must be told to listen to from now on, and what no
// more.
func (b *bell) changes() (more, less []string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for key := range b.mu.look {
		switch wanted := b.mu.ears[key] != nil; {
		case wanted && !b.mu.on[key]:
			b.mu.on[key] = true
			more = append(more, key)
		case !wanted && b.mu.on[key]:
			delete(b.mu.on, key)
			less = append(less, key)
		}
	}
	clear(b.mu.look)
	return more, less
}

func (b *bell) tell(key, owner string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for e := range b.mu.ears[key] {
		e.tell(owner)
	}
}
