package dial

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"holdfast/internal/driver"
)

const (
	// connectTimeout bounds one connection attempt: TCP, TLS and the first call.
	connectTimeout = 10 * time.Second
	// A turn is how long an attempt is awaited before the next one starts too.
	minTurn = 300 * time.Millisecond
	maxTurn = 2 * time.Second
	// memberTurn is the turn of an address that the client has only from the members.
	// Behind NAT or a proxy it may never answer.
	memberTurn = 100 * time.Millisecond
)

// attemptTurn returns a turn that leaves time for other candidates within the shortest
// lease. minTTL is 0 if there is no lease.
func attemptTurn(candidates int, minTTL time.Duration) time.Duration {
	limit := maxTurn / 4
	if candidates == 1 {
		limit = maxTurn
	}
	if minTTL == 0 {
		return limit
	}
	return min(max(minTTL/8, minTurn), limit)
}

// attempts are overlapping connection attempts, of which the first to succeed wins.
// A slow attempt goes on while the next one starts, so a silent server is passed
// over quickly and a slow network still connects.
//
// endpoint.Race does not serve here, because it never repeats an attempt that hangs. A
// new connection may pass where the first was swallowed, and a short lease cannot wait
// for connectTimeout.
type attempts struct {
	dialer  *Dialer
	ctx     context.Context // ends when an attempt has succeeded
	cancel  context.CancelFunc
	running sync.WaitGroup
	winner  atomic.Pointer[Conn]
	errs    sync.Map // address → the error of its last attempt that ended
}

func (d *Dialer) newAttempts(ctx context.Context) *attempts {
	a := &attempts{dialer: d}
	a.ctx, a.cancel = context.WithCancel(ctx)
	return a
}

// try starts an attempt for each address of an endpoint, waiting up to wait for
// each, and returns their failures. It returns early when a.ctx ends.
func (a *attempts) try(endpoint string, wait time.Duration) (failures []error) {
	addrs, err := a.dialer.names.Addresses(a.ctx, endpoint, wait)
	if err != nil {
		return []error{fmt.Errorf("%s: %w", endpoint, err)}
	}
	for i, addr := range addrs {
		wait := wait
		if i < len(addrs)-1 {
			wait = min(wait, minTurn)
		}
		failed := make(chan error, 1)
		a.running.Go(func() {
			if err := a.dial(endpoint, addr); err != nil {
				a.errs.Store(addr, err)
				failed <- err
			}
		})
		select {
		case err = <-failed:
		case <-time.After(wait):
			err = silentFor(wait)
			if earlier, ok := a.errs.Load(addr); ok {
				err = earlier.(error) // on a slow network every failure comes after its turn
			}
		case <-a.ctx.Done():
			return failures
		}
		a.dialer.names.Demote(addr)
		if len(addrs) > 1 {
			err = fmt.Errorf("at %s: %w", addr, err)
		}
		failures = append(failures, fmt.Errorf("%s: %w", endpoint, err))
	}
	return failures
}

// dial connects to one address. TLS still verifies the name of the endpoint.
func (a *attempts) dial(endpoint, addr string) error {
	attempt := a.dialer.pool.try(route{endpoint, addr})
	select {
	case <-attempt.done:
	case <-a.ctx.Done():
		return a.ctx.Err()
	}
	if errors.Is(attempt.err, context.Canceled) && a.ctx.Err() == nil && a.dialer.pool.connected(endpoint) {
		return a.dial(endpoint, addr) // the pool has got a connection in another way
	}
	if attempt.err != nil {
		return attempt.err
	}
	a.winner.CompareAndSwap(nil, &Conn{link: attempt.link, status: attempt.status, latency: time.Since(attempt.began), fresh: attempt.link != attempt.kept})
	a.cancel()
	return nil
}

// finish stops waiting for the remaining attempts, and returns the connection, or nil.
func (a *attempts) finish() *Conn {
	a.cancel()
	a.running.Wait()
	return a.winner.Load()
}

// allMisconfigured reports whether every failure needs a change of configuration.
func allMisconfigured(failures []error) bool {
	for _, err := range failures {
		if !IsMisconfigured(err) {
			return false
		}
	}
	return len(failures) > 0
}

// silentFor returns the error of an address that has not answered for so long.
func silentFor(d time.Duration) error {
	return driver.Because(driver.SilentAddress, fmt.Errorf("no answer within %v", d))
}
