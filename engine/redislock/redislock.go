package redislock

import (
	"fmt"

	"holdfast"
	"holdfast/internal/majority"

	"github.com/redis/go-redis/v9"
)

// An Option changes what [New] returns.
type Option struct {
	replicas   int
	noEviction bool
}

// AssumeNoEviction states that the server's maxmemory-policy is noeviction, for a
// managed service whose INFO omits it. A server that reports another policy is
// still refused.
func AssumeNoEviction() Option { return Option{noEviction: true} }

// Replicas has each lock granted only once this many replicas of the server, at least
// one, have confirmed that they have it. If they do not within an eighth of the TTL
// (at most 2.5 s), the key is deleted and the lock asked for again, and after a TTL of
// that the call fails with [holdfast.ErrUnavailable].
//
// It makes it less likely that a fail-over forgets a lock that was just granted, and
// promises nothing: a replica that has not confirmed can be promoted, renewals are not
// waited for, and a key that one replica has may be gone a TTL later. The user needs
// the right +wait. At most half of the client's pool waits for replicas, for each
// locker that shares the client.
func Replicas(n int) Option { return Option{replicas: n} }

// New returns a locker on the Redis behind client, which stays the caller's, who
// closes it after the locker. A nil o means all defaults. Nothing is sent before
// the first lock is asked for; that fails with [holdfast.ErrInvalid] if the server
// may evict keys or runs in cluster mode.
func New(client *redis.Client, o *holdfast.Options, options ...Option) (*holdfast.EfficiencyLocker, error) {
	if client == nil {
		return nil, fmt.Errorf("%w: redislock: the client is nil", holdfast.ErrInvalid)
	}
	d := majority.New(client)
	for _, option := range options {
		if option.noEviction {
			d.AssumeNoEviction()
			continue
		}
		if option.replicas < 1 {
			return nil, fmt.Errorf("%w: redislock: %d replicas are to confirm a lock: ask for at least one, or leave the option out", holdfast.ErrInvalid, option.replicas)
		}
		d.Replicated(option.replicas)
	}
	return holdfast.NewEfficiencyLocker(d, o)
}
