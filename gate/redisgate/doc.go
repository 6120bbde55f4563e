// Package redisgate guards keys in Redis: a write with a fencing token lower
// than the highest one seen does not take effect.
//
//	client := redis.NewClient(&redis.Options{Addr: addr, ContextTimeoutEnabled: true})
//	gate, err := redisgate.New(ctx, client, redisgate.Config{Lock: "invoices"})
//	err = gate.Do(ctx, token, func(ctx context.Context) ([]redisgate.Command, error) {
//		return []redisgate.Command{{"INCRBY", "{invoices}:total", 42}, {"RPUSH", "{invoices}:paid", id}}, nil
//	})
//
// The order of two tokens is decided in Go, for to a script all numbers are
// floating-point ones, which have no room for a token. One script then looks
// whether the gate's record is still the version that was judged, and runs the
// commands; Redis does nothing else meanwhile. So a holder that is stopped holds
// nobody up, and its late write is refused.
//
// What Redis cannot do:
//
//   - A fail-over forgets what the new primary had not received, and a restart
//     what was not on disk: writes, and with them marks. A zombie's token may then
//     pass again, until the holder arms or writes. Where that is too weak, keep the
//     data in a database that commits before it answers.
//   - There is no rollback: if a command fails, those before it have taken
//     effect ([ErrPartial]).
//
// The package imports package fence and go-redis, and no other public package of ours. Start
// reading at [New], then [Gate.Do]; why a repeat is harmless is in step.lua.
package redisgate
