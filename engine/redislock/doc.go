// Package redislock hands out locks that are kept by one Redis server.
//
//	client := redis.NewClient(&redis.Options{Addr: addr})
//	locker, err := redislock.New(client, &holdfast.Options{TTL: 10 * time.Second})
//	err = locker.Run(ctx, "thumbnails", func(ctx context.Context, h *holdfast.Hold) error { … })
//
// They save work that would be done twice, and do not protect data: there are no
// fencing tokens, and two clients can hold a lock at a time after a fail-over and when
// the server's clock is set, which the tests of this package show, and after a restart
// that forgets.
//
// A lock is a key, holdfast:lock:<name>, which ends a TTL after it was last
// renewed. A user of the server needs the rights ~holdfast:* &holdfast:* +ping +info
// +eval +get +set +del +exists +pttl +pexpire +publish +pubsub +subscribe +unsubscribe,
// and +select for a database other than 0.
// The server must not evict keys (maxmemory-policy noeviction). Redis 7.0
// was tried, no other. After a restore from a backup, locks that were held then come back, and
// end within a TTL.
//
// The package imports holdfast, go-redis, and internal/majority, which does the work.
package redislock
