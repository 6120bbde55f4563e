package redlock

import (
	"fmt"
	"slices"

	"github.com/redis/go-redis/v9"

	"holdfast"
	"holdfast/internal/majority"
)

// most is how many servers a locker may have: each costs a request for each renewal.
const most = 15

// New returns a locker on the servers behind clients, which stay the caller's, who
// closes them after the locker. They are an odd number from 3 to 15: one server more
// than an odd number survives no more deaths, and is one more that can die. A nil o
// means all defaults.
//
// Nothing is sent before the first lock is asked for. That fails with
// [holdfast.ErrInvalid] if one of the servers that answer may evict keys, or if two
// clients lead to the same server.
func New(clients []*redis.Client, o *holdfast.Options) (*holdfast.EfficiencyLocker, error) {
	d, err := newDriver(clients)
	if err != nil {
		return nil, err
	}
	return holdfast.NewEfficiencyLocker(d, o)
}

// NewAssumingNoEviction is [New] for a managed service whose INFO omits the
// maxmemory-policy: the caller states that it is noeviction. A server that reports
// another policy is still refused.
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
		return nil, fmt.Errorf("%w: redlock: %d clients: give those of an odd number of independent servers, from 3 to %d (for one server there is engine/redislock)", holdfast.ErrInvalid, n, most)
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
