// Package redisgate guards keys in Redis. A write has no effect unless the gate is
// armed with its fencing token.
//
//	client := redis.NewClient(&redis.Options{Addr: addr, ContextTimeoutEnabled: true})
//	gate, err := redisgate.New(ctx, client, redisgate.Config{Lock: "invoices"})
//	err = gate.Arm(ctx, token) // or pass holdfast.Arm(gate) when you acquire the lock
//	err = gate.Do(ctx, token, func(ctx context.Context) ([]redisgate.Command, error) {
//		return []redisgate.Command{{"INCRBY", "{invoices}:total", 42}, {"RPUSH", "{invoices}:paid", id}}, nil
//	})
//
// Tokens are compared in Go, because Lua's floating-point numbers cannot represent
// them exactly. A single script then verifies that the gate's record is unchanged and
// runs the commands. A paused holder therefore blocks no one, and its late write is
// refused.
//
// Redis imposes two limits:
//
//   - A failover loses unreplicated writes and a restart loses unsynced ones,
//     including marks. A stale token may then pass until the next holder arms, and the
//     current holder must acquire the lock again. If that is unacceptable, use a database with durable commits.
//   - There is no rollback. If a command fails, earlier ones remain applied
//     ([ErrPartial]).
package redisgate
