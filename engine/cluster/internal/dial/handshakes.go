package dial

import (
	"context"
	"errors"
	"slices"
	"time"
)

// A server that accepts TCP but leaves the TLS handshake unanswered is frozen or busy. Either
// way it answers when it can, and another attempt helps only if a proxy has lost the first.
const (
	// handshakeTimeout is as long as a server keeps a handshake in its queue.
	handshakeTimeout = time.Minute
	maxRepeatPause   = 30 * time.Second
	// maxUnhurriedTurn limits how long an unhurried client awaits one handshake alone.
	maxUnhurriedTurn = 4 * time.Second
	// unhurriedKeptTurn is how long it awaits the first kept connection alone.
	unhurriedKeptTurn = time.Second
)

// awaitGreeting notes that the attempt now waits for its server. It requires pool.mu.
func (a *attempt) awaitGreeting() {
	a.greeting = true
	a.expiry.Reset(handshakeTimeout)
}

// greeting reports whether the route has an unanswered handshake.
func (s *slot) greeting() bool { return len(s.pending) > 0 && s.pending[len(s.pending)-1].greeting }

// mayRepeatHandshake reports whether a route with an unanswered handshake may get another.
// Such routes take turns, and the pause between their attempts doubles. It requires mu.
func (p *pool) mayRepeatHandshake(s *slot, minTTL time.Duration) bool {
	pause := min(max(time.Since(s.pending[0].began)*2/3, repeatAfter(minTTL, false)), maxRepeatPause)
	for _, other := range p.slots {
		if !other.greeting() {
			continue
		}
		age := time.Since(other.pending[len(other.pending)-1].began)
		if age < pause || len(other.pending) < len(s.pending) && age < 2*pause {
			return false
		}
	}
	return true
}

// thirdHandshakeDelay returns how long a new connection should wait if two other routes have
// just left their handshakes unanswered. One silent server is passed quickly, but two suggest
// that all are busy. It requires mu.
func (p *pool) thirdHandshakeDelay(minTTL time.Duration) (delay time.Duration) {
	routes := 0
	for _, s := range p.slots {
		if s.greeting() && s.pending[0].kept == nil { // all kept connections may have died together
			routes++
			delay = max(delay, repeatAfter(minTTL, false)-time.Since(s.pending[0].began))
		}
	}
	if routes < 2 {
		return 0
	}
	return delay
}

// greetedWithin reports whether an unanswered handshake is younger than d. It requires mu.
func (p *pool) greetedWithin(d time.Duration) bool {
	for _, s := range p.slots {
		for _, a := range s.pending {
			if a.greeting && a.kept == nil && time.Since(a.began) < d {
				return true
			}
		}
	}
	return false
}

// greeting reports whether any route has an unanswered handshake.
func (p *pool) greeting() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.greetedWithin(handshakeTimeout)
}

// skipped returns an attempt that was not made.
func skipped() *attempt {
	a := &attempt{done: make(chan struct{}), err: errors.New("not tried while another handshake is in progress")}
	close(a.done)
	return a
}

// awaitGreetings replaces further rounds of a search while every endpoint has an unanswered
// greeting. It returns when an attempt ends, or after limit.
func (p *pool) awaitGreetings(ctx context.Context, endpoints []string, limit time.Duration) {
	select {
	case <-p.settled:
	default:
	}
	greeted := map[string]bool{}
	p.each(func(r route, s *slot) { greeted[r.endpoint] = greeted[r.endpoint] || s.greeting() })
	if slices.ContainsFunc(endpoints, func(e string) bool { return !greeted[e] }) {
		return
	}
	select {
	case <-p.settled:
	case <-ctx.Done():
	case <-time.After(limit):
	}
}
