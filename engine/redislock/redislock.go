package redislock

import (
	"fmt"

	"holdfast"
	"holdfast/internal/client/majority"

	"github.com/redis/go-redis/v9"
)

// An Option configures [New].
type Option struct {
	replicas   int
	noEviction bool
}

// AssumeNoEviction turns off the warning about a server whose maxmemory-policy is unknown
// or not noeviction.
func AssumeNoEviction() Option { return Option{noEviction: true} }

// Replicas grants a lock only after the given number of replicas, at least one,
// acknowledge it. If they do not within TTL/8 (at most 2.5 s), the key is deleted and
// the request retried. After one TTL of retries, the call fails with
// [holdfast.ErrUnavailable].
//
// This makes a failover less likely to lose a new lock, but guarantees nothing: a
// different replica can be promoted, renewals do not wait for replicas, and a
// replicated key may expire a TTL later. The user needs the +wait permission. Each
// locker uses at most half of the client's pool to wait for replicas.
func Replicas(n int) Option { return Option{replicas: n} }

// New returns a locker that uses client. Close client after the locker. A nil o
// selects the defaults. No request is sent until the first acquire, which fails with
// [holdfast.ErrInvalid] if the server runs in cluster mode. If the server may evict keys, a
// warning goes to o.Logger, or else to the default logger.
func New(client *redis.Client, o *holdfast.Options, options ...Option) (*holdfast.EfficiencyLocker, error) {
	if client == nil {
		return nil, fmt.Errorf("%w: redislock: the client is nil", holdfast.ErrInvalid)
	}
	d := majority.New(client)
	if o != nil {
		d.SetLogger(o.Logger)
	}
	for _, option := range options {
		if option.noEviction {
			d.AssumeNoEviction()
			continue
		}
		if option.replicas < 1 {
			return nil, fmt.Errorf("%w: redislock: %d replicas: want at least one, or omit the option", holdfast.ErrInvalid, option.replicas)
		}
		d.Replicated(option.replicas)
	}
	return holdfast.NewEfficiencyLocker(d, o)
}
