package endpoint

import (
	"context"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"
)

const (
	lookupTimeout = 30 * time.Second
	// dialDelay is how long a lookup or a TCP handshake may take before the
	// previous answer or the next address is used.
	dialDelay = 250 * time.Millisecond
)

// answers maps each configured "host:port" to its latest addresses.
var answers sync.Map

// IsName reports whether endpoint is "host:port" with a host that needs a lookup.
func IsName(endpoint string) bool {
	host, _, err := net.SplitHostPort(endpoint)
	_, notIP := netip.ParseAddr(host)
	return err == nil && host != "" && host[0] != '/' && notIP != nil
}

// Resolve returns the addresses ("ip:port") of an endpoint, or the endpoint itself
// if it has no name. It always asks the resolver, but returns the previous answer
// if the resolver is slow. The lookup outlives ctx, so a name that resolves more
// slowly than one call may take is known to a later call.
func Resolve(ctx context.Context, endpoint string) ([]string, error) {
	if !IsName(endpoint) {
		return []string{endpoint}, nil
	}
	done := make(chan result[[]string], 1)
	go func() {
		ctx, cancel := context.WithTimeout(context.Background(), lookupTimeout)
		defer cancel()
		host, port, _ := net.SplitHostPort(endpoint)
		ips, err := net.DefaultResolver.LookupIPAddr(ctx, host) // concurrent lookups share a query
		var addrs []string
		for _, ip := range ips {
			addrs = append(addrs, net.JoinHostPort(ip.String(), port))
		}
		if err == nil {
			answers.Store(endpoint, addrs)
		}
		done <- result[[]string]{value: addrs, err: err}
	}()
	for slow := time.After(dialDelay); ; {
		select {
		case r := <-done:
			return r.value, r.err
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-slow:
			if addrs, ok := answers.Load(endpoint); ok {
				return addrs.([]string), nil
			}
		}
	}
}

// Origin returns the one of endpoints that is addr or last resolved to it.
func Origin(endpoints []string, addr string) (string, bool) {
	if slices.Contains(endpoints, addr) {
		return addr, true
	}
	for _, e := range endpoints {
		if addrs, ok := answers.Load(e); ok && slices.Contains(addrs.([]string), addr) {
			return e, true
		}
	}
	return "", false
}

// Dial is [net.Dialer.DialContext] with [Resolve] and a race over the addresses.
func Dial(ctx context.Context, network, address string) (net.Conn, error) {
	addrs, err := Resolve(ctx, address)
	if err != nil {
		return nil, err
	}
	return Race(ctx, len(addrs), dialDelay, func(ctx context.Context, i int) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, network, addrs[i])
	}, func(c net.Conn) { c.Close() })
}
