// Package redislock provides efficiency locks on a single Redis server.
//
//	client := redis.NewClient(&redis.Options{Addr: addr})
//	locker, err := redislock.New(client, &holdfast.Options{TTL: 10 * time.Second})
//	err = locker.Run(ctx, "thumbnails", func(ctx context.Context, h *holdfast.Hold) error { … })
//
// The locks avoid duplicate work but do not protect data. They have no fencing
// tokens, and two clients can hold a lock after a failover, a jump of the server's
// clock, or a restart that loses data.
//
// A lock is the key holdfast:lock:<name>, which expires one TTL after its last
// renewal. The server should use maxmemory-policy noeviction. The user needs these ACL
// rules, plus +select for a database other than 0. Only +info is optional:
//
//	~holdfast:* &holdfast:* +ping +info +eval +get +set +del +exists +pttl
//	+pexpire +publish +pubsub +subscribe +unsubscribe
//
// Locks restored from a backup expire within one TTL. Only Redis 7.0 has been tested.
package redislock
