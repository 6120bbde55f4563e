package pglock

import (
	"context"
	"sync"
	"time"
)

const (
	// maxBatch is the most calls in one transaction.
	maxBatch = 32
	// fewCalls is how many calls run side by side before further ones wait for a batch.
	fewCalls = 4
	// patience is how long calls for other locks wait for a transaction. It is also how long a
	// batch waits for a mutex, while it has others.
	patience = 200 * time.Millisecond
	// gatherTime is how long a call waits for each of the callers of a recent large transaction.
	gatherTime = 125 * time.Microsecond
)

// A batcher decides which calls share a transaction, and so its round trip and its sync. Calls that
// arrive during a transaction wait for it, and share the next one. A lock has one transaction at a
// time, so a mutex that stays locked occupies one connection, however many callers want it.
//
// Keepalives never come here. The zero value is ready for use.
type batcher struct {
	mu         sync.Mutex
	locks      map[string]*lockCalls // those with a transaction, or in ready
	ready      []*lockCalls          // those without a transaction, oldest first
	awaited    int                   // calls in the transactions that others wait for, and 1 while calls gather
	recentSize int                   // of the transactions that have ended last; each halves the earlier sizes
}

// lockCalls are the calls for one lock that have not been sent, oldest first.
type lockCalls struct {
	lock    string
	waiting []*pendingCall
}

// A pendingCall is a call that has been given to a batcher.
type pendingCall struct {
	call
	ctx     context.Context
	isAlone bool              // a batch with it has failed
	turn    chan *transaction // gets the transaction that has the call
	result  result            // is set when its batch has finished
}

// A transaction has calls that are sent together.
type transaction struct {
	calls []*pendingCall
	locks []*lockCalls
	timer *time.Timer
	state transactionState // guarded by the batcher's mutex

	// The rest is for a batch, which is a transaction with several calls.
	start    sync.Once
	finished chan struct{} // is closed when err or the calls' results are set
	err      error
}

type transactionState int

const (
	awaited transactionState = iota // calls for other locks wait for it too
	slow                            // only calls for its own locks wait
	ended
)

// await returns the transaction that a call belongs to, or nil if its context has ended first.
// Somebody must end each transaction.
func (b *batcher) await(c *pendingCall) *transaction {
	c.turn = make(chan *transaction, 1)
	b.add(c)
	select {
	case t := <-c.turn:
		return t
	case <-c.ctx.Done():
	}
	b.mu.Lock() // after this, no transaction takes the call
	defer b.mu.Unlock()
	if len(c.turn) > 0 {
		return <-c.turn
	}
	return nil
}

func (b *batcher) add(c *pendingCall) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.locks == nil {
		b.locks = make(map[string]*lockCalls)
	}
	l := b.locks[c.lock]
	if l == nil {
		l = &lockCalls{lock: c.lock}
		b.locks[c.lock] = l
		b.ready = append(b.ready, l)
		if b.awaited == 0 && b.recentSize > fewCalls {
			b.gather()
		}
	}
	l.waiting = append(l.waiting, c)
	b.dispatch()
}

// gather keeps calls back as a brief transaction would. The callers of a large batch come back one by
// one, and the first would otherwise get a transaction of its own. It requires b.mu.
func (b *batcher) gather() {
	b.awaited++
	time.AfterFunc(time.Duration(b.recentSize)*gatherTime, func() {
		b.mu.Lock()
		defer b.mu.Unlock()
		b.awaited--
		b.dispatch()
	})
}

// advance moves a transaction to a later state. It does nothing if that has been reached.
func (b *batcher) advance(t *transaction, to transactionState) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if t.state >= to {
		return
	}
	if t.state == awaited {
		b.awaited -= len(t.calls)
	}
	t.state = to
	if to == ended {
		t.timer.Stop()
		b.recentSize = max(len(t.calls), b.recentSize/2)
		for _, l := range t.locks {
			b.putBack(l)
		}
	}
	b.dispatch()
}

// putBack requires b.mu, and a lock that has no transaction.
func (b *batcher) putBack(l *lockCalls) {
	if len(l.waiting) == 0 {
		delete(b.locks, l.lock)
	} else {
		b.ready = append(b.ready, l)
	}
}

// dispatch begins the transactions that should not wait. It requires b.mu.
func (b *batcher) dispatch() {
	for len(b.ready) > 0 {
		areFew := b.awaited+len(b.ready) <= fewCalls && b.recentSize <= fewCalls
		if b.awaited > 0 && !areFew && len(b.ready) < maxBatch {
			return
		}
		t := b.take()
		if len(t.calls) == 0 {
			continue
		}
		b.awaited += len(t.calls)
		t.timer = time.AfterFunc(patience, func() { b.advance(t, slow) })
		for _, c := range t.calls {
			c.turn <- t
		}
	}
}

// take returns the calls of the next transaction. There are none if their callers have gone. It requires b.mu.
func (b *batcher) take() *transaction {
	t := &transaction{finished: make(chan struct{})}
	for hasRoom := true; hasRoom && len(b.ready) > 0; {
		l := b.ready[0]
		before := len(t.calls)
		hasRoom = t.fillFrom(l)
		if len(t.calls) > before {
			t.locks = append(t.locks, l)
		} else if len(l.waiting) > 0 { // its first call must be alone, and comes next
			break
		} else {
			delete(b.locks, l.lock)
		}
		b.ready[0] = nil
		b.ready = b.ready[1:]
	}
	return t
}

// fillFrom moves a lock's calls into the transaction, and reports whether there is room for more.
func (t *transaction) fillFrom(l *lockCalls) (hasRoom bool) {
	for len(l.waiting) > 0 {
		c := l.waiting[0]
		isWanted := c.ctx.Err() == nil
		if isWanted && c.isAlone && len(t.calls) > 0 {
			return false
		}
		l.waiting[0] = nil
		l.waiting = l.waiting[1:]
		if !isWanted {
			continue
		}
		t.calls = append(t.calls, c)
		if c.isAlone || len(t.calls) == maxBatch {
			return false
		}
	}
	return true
}
