// Package redislock provides efficiency locks on one Redis or Valkey server, or one cluster.
//
//	client := redis.NewClient(&redis.Options{Addr: addr})
//	locker, err := redislock.New(client, &holdfast.Options{TTL: 10 * time.Second})
//	err = locker.Run(ctx, "thumbnails", func(ctx context.Context, h *holdfast.Hold) error { … })
//
// The locks avoid duplicate work but do not protect data. They have no fencing
// tokens, and two clients can hold a lock after a failover, a jump of the server's
// clock, or a restart that loses data.
//
// A lock is the key holdfast:lock:<name>, unless you set a [KeyPrefix]. It expires one TTL after
// its last renewal. The server should use maxmemory-policy noeviction. The user needs these ACL
// rules, plus +select for a database other than 0, and +cluster|slots +asking in a cluster:
//
//	~holdfast:* +eval +get +set +del +pttl +pexpire
//
// These are optional. Without the channels, waiters poll once or twice a second:
//
//	+info +ping &holdfast:* +publish +pubsub +subscribe +unsubscribe
//
// Locks restored from a backup expire within one TTL.
package redislock
