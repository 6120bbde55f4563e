package redlock

import (
	"fmt"
	"slices"

	"github.com/redis/go-redis/v9"

	"holdfast"
	"holdfast/internal/client/majority"
)

// most is how many servers a locker may have: each costs a request for each renewal.
const most = 15

// New returns a locker that uses clients, one per server. Their number must be odd
// and from 3 to 15; an even count tolerates no additional failures. Close the clients
// after the locker. A nil o selects the defaults.
//
// No request is sent until the first acquire, which fails with [holdfast.ErrInvalid]
// if two clients reach the same server. If a server may evict keys, a warning goes to
// o.Logger, or else to the default logger.
func New(clients []*redis.Client, o *holdfast.Options) (*holdfast.EfficiencyLocker, error) {
	d, err := newDriver(clients)
	if err != nil {
		return nil, err
	}
	if o != nil {
		d.SetLogger(o.Logger)
	}
	return holdfast.NewEfficiencyLocker(d, o)
}

// NewAssumingNoEviction is [New] without the warning about eviction.
func NewAssumingNoEviction(clients []*redis.Client, o *holdfast.Options) (*holdfast.EfficiencyLocker, error) {
	d, err := newDriver(clients)
	if err != nil {
		return nil, err
	}
	d.AssumeNoEviction()
	return holdfast.NewEfficiencyLocker(d, o)
}

// sentinelAddr is the Addr that go-redis gives every client of a Sentinel. Their
// servers are told apart when a session opens.
const sentinelAddr = "FailoverClient"

func newDriver(clients []*redis.Client) (*majority.Driver, error) {
	if n := len(clients); n < 3 || n > most || n%2 == 0 {
		return nil, fmt.Errorf("%w: redlock: %d clients: want an odd number of independent servers, from 3 to %d (for one server, use engine/redislock)", holdfast.ErrInvalid, n, most)
	}
	for i, c := range clients {
		if c == nil {
			return nil, fmt.Errorf("%w: redlock: client %d is nil", holdfast.ErrInvalid, i+1)
		}
		addr := c.Options().Addr
		same := func(b *redis.Client) bool { return b == c || b.Options().Addr == addr && addr != sentinelAddr }
		if other := slices.IndexFunc(clients[:i], same); other >= 0 {
			return nil, fmt.Errorf("%w: redlock: clients %d and %d are both for %s: each server counts once", holdfast.ErrInvalid, other+1, i+1, addr)
		}
	}
	return majority.New(clients...), nil
}
