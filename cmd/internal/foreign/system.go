package foreign

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync/atomic"

	"holdfast"
	"holdfast/internal/base/endpoint"
	"holdfast/internal/base/input"
	"holdfast/internal/base/input/pgaddr"
	"holdfast/internal/driver"
	"holdfast/internal/engine/pgruns"
)

// A System is a lock system that an address names. Nothing is sent before Open.
type System struct {
	// Name is what people call it: "etcd".
	Name string
	// Fenced says whether its locks have fencing tokens.
	Fenced bool
	// KeepsRuns says whether it can run a job once for each key.
	KeepsRuns bool
	// ShowsHolders says whether [System.Observer] works on it.
	ShowsHolders bool
	// HasCA says whether the caller, and not the address, has asked for TLS.
	HasCA bool
	// Notify, if not nil, is told when the system's first use has created tables.
	Notify func(format string, args ...any)

	shown string
	kind  kind
	dial  *dialler
}

// String returns the address without user and password.
func (s *System) String() string { return s.shown }

// A kind is what differs between the systems. A place is where it keeps its locks;
// "" is where everybody's are.
type kind interface {
	open(ctx context.Context, place string, o *holdfast.Options) (*Line, error)
	// clear removes a place with all that is in it, as far as that can be.
	clear(ctx context.Context, place string) error
}

// A Line is an open lock system.
type Line struct {
	// Fenced is the locker with tokens; nil on a system without.
	Fenced *holdfast.FencedLocker
	// Efficiency has the same locks without tokens, on every system.
	Efficiency *holdfast.EfficiencyLocker
	// Runs reads the runs of jobs; nil on a system that keeps none.
	Runs *pgruns.Store
	free func() error // what is below the locker
}

// Close gives everything back, and leaves no connection.
func (l *Line) Close(ctx context.Context) error {
	return errors.Join(l.Efficiency.Close(ctx), l.free())
}

// fenced makes a line of a locker, unless that could not be made.
func fenced(l *holdfast.FencedLocker, err error, free func() error) (*Line, error) {
	if err != nil {
		return nil, errors.Join(err, free())
	}
	return &Line{Fenced: l, Efficiency: l.Efficiency(), free: free}, nil
}

// Parse reads an address, one of [Forms]. If secure is not nil, TLS is spoken with
// the settings that it returns; it is asked for each new connection.
func Parse(text string, secure func() *tls.Config) (*System, error) {
	if input.IsQuoted(text) {
		return nil, input.ErrQuotes
	}
	scheme, _, found := strings.Cut(text, "://")
	parse := schemes[scheme]
	if IsRedis(text) {
		parse = parseRedis
	} else if pgaddr.Matches(text) {
		scheme, parse, found = "postgres", parsePostgres, true
	}
	if !found || parse == nil {
		return nil, fmt.Errorf("want one of: %s", strings.Join(Forms, ", "))
	}
	s, err := parse(text, secure)
	if err != nil {
		return nil, fmt.Errorf("%s://…: %w", scheme, err)
	}
	s.HasCA = secure != nil
	return s, nil
}

var schemes = map[string]func(text string, secure func() *tls.Config) (*System, error){
	"etcd": parseEtcd, "zk": parseZooKeeper,
}

// Open connects to the system. An error has the kinds of package driver, or wraps
// [holdfast.ErrInvalid]: a system that is not there may also be noticed only when
// the first lock is asked for.
func (s *System) Open(ctx context.Context, o *holdfast.Options) (*Line, error) {
	return s.kind.open(ctx, "", o)
}

// An Apart is a system with a place of its own, where nobody else's locks are.
type Apart struct {
	system *System
	place  string
}

// Apart returns the system with a place of this name: 1–40 of a-z, 0-9 and -, a
// letter first. ZooKeeper and Redis have one place for all, so the names of locks
// must be new ones as well.
func (s *System) Apart(name string) *Apart { return &Apart{s, name} }

// Open is [System.Open].
func (a *Apart) Open(ctx context.Context, o *holdfast.Options) (*Line, error) {
	return a.system.kind.open(ctx, a.place, o)
}

// Clear removes what was made there. In ZooKeeper and Redis all that belongs to a
// lock goes away by itself.
func (a *Apart) Clear(ctx context.Context) error { return a.system.kind.clear(ctx, a.place) }

// A dialler opens connections: with TLS if secure is not nil, and then for any of
// the protocols, if there are. It keeps what went wrong last, which the clients of
// these systems keep to themselves.
type dialler struct {
	secure    func() *tls.Config
	protocols []string
	hosts     []string              // of the address
	discovers bool                  // the hosts name further servers
	trouble   atomic.Pointer[error] // nil: the last attempt went well
}

func (d *dialler) open(ctx context.Context, network, address string) (net.Conn, error) {
	return d.openFrom(ctx, network, address, "")
}

// openFrom is open for an address that the host seed may have announced, unless seed is "".
func (d *dialler) openFrom(ctx context.Context, network, address, seed string) (conn net.Conn, err error) {
	conn, err = endpoint.Dial(ctx, network, address)
	trouble := err
	if err == nil && d.secure != nil {
		conn, err = d.handshake(ctx, conn, address, seed)
		trouble = fmt.Errorf("%w: %w", ErrHandshake, err)
	}
	switch {
	case err == nil:
		d.trouble.Store(nil)
	case ctx.Err() != context.Canceled:
		d.trouble.Store(&trouble)
	}
	return conn, err
}

// ErrHandshake is wrapped by [System.Trouble] if a connection was accepted, but TLS failed on it.
var ErrHandshake = errors.New("TLS handshake")

// handshake starts TLS. An engine may dial one address of a name, and the
// certificate is verified for that name. So is that of an IP address that seed has announced.
func (d *dialler) handshake(ctx context.Context, conn net.Conn, address, seed string) (net.Conn, error) {
	config := settings(d.secure, d.protocols...).Clone()
	if config.ServerName == "" {
		origin, ok := endpoint.Origin(d.hosts, address)
		if !ok && endpoint.IsName(seed) && !endpoint.IsName(address) {
			origin, ok = seed, true
		}
		if !ok && (d.discovers || seed != "") {
			origin, ok = address, true
		}
		if !ok {
			return nil, errors.Join(fmt.Errorf("no host resolves to %s any more", address), conn.Close())
		}
		config.ServerName, _, _ = net.SplitHostPort(origin)
	}
	secure := tls.Client(conn, config)
	if err := secure.HandshakeContext(ctx); err != nil {
		conn.Close()
		return nil, err
	}
	return secure, nil
}

// Trouble returns why the last attempt to connect failed, or nil if it did not.
func (s *System) Trouble() error {
	if err := s.dial.trouble.Load(); err != nil {
		return *err
	}
	return nil
}

// settings are those of one connection. Other people's servers may be older than
// ours: TLS 1.2 will do.
func settings(secure func() *tls.Config, protocols ...string) *tls.Config {
	c := secure()
	c.MinVersion, c.NextProtos = tls.VersionTLS12, protocols
	return c
}

// denied is the error of a system that answers, and does not let us in.
func denied(err error) error { return &driver.Error{Kind: driver.Denied, Outcome: driver.No, Err: err} }

// away is the error of a system that does not answer.
func away(err error) error {
	return &driver.Error{Kind: driver.Unavailable, Outcome: driver.No, Err: err}
}
