package dial

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"
)

const (
	lookupTimeout = 30 * time.Second
	// refreshWait is how long a lookup is awaited before the previous result is used.
	refreshWait = 100 * time.Millisecond
	// maxNames bounds the cache, which also holds the names of past leaders.
	maxNames = 4 * maxEndpoints
)

// addressBook resolves endpoints to addresses. Lookups outlive the connection
// attempt that started them, and their last result is kept, so that a slow or
// failed resolver does not delay a failover.
type addressBook struct {
	ctx     context.Context
	resolve func(ctx context.Context, host string) ([]string, error) // nil: the dialer resolves names
	lookups sync.WaitGroup

	mu    sync.Mutex
	names map[string]*resolvedName // by endpoint
}

type resolvedName struct {
	addrs   []string // in the order in which to try them
	err     error
	pending chan struct{} // closed when the running lookup ends; nil if none runs
}

// refresh starts a lookup unless one is running, and returns a channel that is
// closed when it ends. The name is nil if the endpoint needs no lookup.
func (b *addressBook) refresh(endpoint string) (*resolvedName, <-chan struct{}) {
	host, port, _ := net.SplitHostPort(endpoint)
	if _, err := netip.ParseAddr(host); err == nil || b.resolve == nil {
		return nil, nil
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	name := b.names[endpoint]
	if name == nil {
		if b.names == nil || len(b.names) >= maxNames {
			b.names = make(map[string]*resolvedName)
		}
		name = &resolvedName{err: fmt.Errorf("lookup %s: no answer yet", host)}
		b.names[endpoint] = name
	}
	if name.pending == nil {
		name.pending = make(chan struct{})
		b.lookups.Go(func() { b.lookup(name, host, port) })
	}
	return name, name.pending
}

func (b *addressBook) lookup(name *resolvedName, host, port string) {
	ctx, cancel := context.WithTimeout(b.ctx, lookupTimeout)
	defer cancel()
	ips, err := b.resolve(ctx, host)
	b.mu.Lock()
	defer b.mu.Unlock()
	close(name.pending)
	name.pending, name.err = nil, err
	if dns, ok := errors.AsType[*net.DNSError](err); err != nil && (!ok || !dns.IsNotFound) {
		return
	}
	var addrs []string
	for _, ip := range ips[:min(len(ips), maxEndpoints)] {
		addrs = append(addrs, net.JoinHostPort(ip, port))
	}
	// New addresses come first; known ones keep their order.
	slices.SortStableFunc(addrs, func(x, y string) int { return slices.Index(name.addrs, x) - slices.Index(name.addrs, y) })
	name.addrs = addrs
}

// addresses returns the addresses of an endpoint, waiting up to wait for a lookup.
func (b *addressBook) addresses(ctx context.Context, endpoint string, wait time.Duration) ([]string, error) {
	name, done := b.refresh(endpoint)
	if name == nil {
		return []string{endpoint}, nil
	}
	if _, err := b.known(name); err == nil {
		wait = refreshWait
	}
	select {
	case <-done:
	case <-time.After(wait):
	case <-ctx.Done():
	}
	return b.known(name)
}

func (b *addressBook) known(name *resolvedName) ([]string, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if len(name.addrs) == 0 {
		return nil, name.err
	}
	return slices.Clone(name.addrs), nil
}

// demote moves an address behind the others, under every name that has it.
func (b *addressBook) demote(addr string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, name := range b.names {
		if i := slices.Index(name.addrs, addr); i >= 0 {
			name.addrs = append(slices.Delete(name.addrs, i, i+1), addr)
		}
	}
}
