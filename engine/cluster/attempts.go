package cluster

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"time"
)

// connectTimeout bounds one connection attempt: TCP, TLS and the first call.
const connectTimeout = 5 * time.Second

// attempts are overlapping connection attempts, of which the first to succeed wins.
// A slow attempt goes on while the next one starts, so a silent server is passed
// over quickly and a slow network still connects.
type attempts struct {
	link    *link
	ctx     context.Context // ends when an attempt has succeeded
	cancel  context.CancelFunc
	running sync.WaitGroup
	winner  atomic.Pointer[conn]
	errs    sync.Map // address → the error of its last attempt that ended
}

func (l *link) newAttempts(ctx context.Context) *attempts {
	a := &attempts{link: l}
	a.ctx, a.cancel = context.WithCancel(ctx)
	return a
}

// try starts an attempt for each address of an endpoint, waiting up to wait for
// each, and returns their failures. It returns early when a.ctx ends.
func (a *attempts) try(endpoint string, wait time.Duration) (failures []error) {
	addrs, err := a.link.book.addresses(a.ctx, endpoint, wait)
	if err != nil {
		return []error{fmt.Errorf("%s: %w", endpoint, err)}
	}
	for i, addr := range addrs {
		wait := wait
		if i < len(addrs)-1 {
			wait = min(wait, minAttempt)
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
			err = fmt.Errorf("no answer within %v", wait)
			if earlier, ok := a.errs.Load(addr); ok {
				err = earlier.(error) // on a slow network every failure comes after its turn
			}
		case <-a.ctx.Done():
			return failures
		}
		a.link.book.demote(addr)
		if len(addrs) > 1 {
			err = fmt.Errorf("at %s: %w", addr, err)
		}
		failures = append(failures, fmt.Errorf("%s: %w", endpoint, err))
	}
	return failures
}

// dial connects to one address. TLS still verifies the name of the endpoint.
func (a *attempts) dial(endpoint, addr string) error {
	ctx, cancel := context.WithTimeout(a.ctx, connectTimeout)
	defer cancel()
	l := a.link
	dial := func(ctx context.Context, network, _ string) (net.Conn, error) { return l.dial(ctx, network, addr) }
	c, err := dialConn(ctx, endpoint, dial, l.tls(), l.token())
	if err != nil {
		return err
	}
	c.resolved = addr
	if !a.winner.CompareAndSwap(nil, c) {
		c.close()
	}
	a.cancel()
	return nil
}

// finish ends the remaining attempts and returns the connection, or nil.
func (a *attempts) finish() *conn {
	a.cancel()
	a.running.Wait()
	return a.winner.Load()
}

// allTLSMismatches reports whether every failure needs a change of configuration.
func allTLSMismatches(failures []error) bool {
	for _, err := range failures {
		if _, ok := errors.AsType[tlsMismatch](err); !ok {
			return false
		}
	}
	return len(failures) > 0
}
