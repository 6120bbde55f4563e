package redisgate

import (
	"context"
	"fmt"
	"strings"

	"github.com/redis/go-redis/v9"

	"holdfast/fence"
	"holdfast/gate/internal/gateconf"
)

// New opens the gate for c.Lock and creates its record if necessary. client must be a
// [*redis.Client] or [*redis.ClusterClient] with ContextTimeoutEnabled set.
//
// The error wraps [ErrCannotFence] if the server is a replica, may evict the record,
// or cannot run the script, which needs Redis 7. It wraps [fence.ErrMalformed] if c
// is invalid or c.Key belongs to another lock, and [fence.ErrRecord] if the record is
// corrupt. New also fails if the active domain differs from c.Domain.
//
// The caller must keep client open while using the gate, and close it afterwards.
func New(ctx context.Context, client redis.UniversalClient, c Config) (*Gate, error) {
	boundGiven := c.Bound != 0
	c, err := c.complete()
	if err != nil {
		return nil, err
	}
	g := &Gate{client: client, key: c.Key, guard: c.guard(), bound: c.Bound, boundGiven: boundGiven, self: gateconf.ProcessName(), log: c.Logger}
	g.report = fence.Reporters(&g.tally, fence.Logging(c.Logger.WarnContext), c.Reporter)
	ctx, cancel := context.WithTimeout(ctx, c.Bound)
	defer cancel()
	if err := g.probe(ctx); err != nil {
		return nil, fmt.Errorf("gate %s: %w", c.Name, err)
	}
	_, err = g.change(ctx, func(r *record) ([]string, error) {
		if r.version != "" && (c.Domain == (fence.Domain{}) || c.Domain == r.Active) {
			return nil, nil
		}
		if r.Active != (fence.Domain{}) {
			return nil, fmt.Errorf("gate %s: key %q serves domain %s, not %s: move it first", c.Name, c.Key, r.Active, c.Domain)
		}
		changes := []string{lockField, c.Lock}
		if c.Domain != (fence.Domain{}) {
			changes = append(changes, activeField, c.Domain.String())
		}
		return changes, nil
	})
	if refused(err) && !redis.IsOOMError(err) && !redis.HasErrorPrefix(err, "MISCONF") { // these two say that it takes no writes now
		err = fmt.Errorf("%w: cannot run the gate's script (requires Redis 7 or newer, permission for EVAL and EVALSHA, and a ClusterClient for a cluster): %w", ErrCannotFence, err)
	}
	if err != nil {
		return nil, err
	}
	return g, nil
}

// probe asks the server that has the record whether it can fence.
func (g *Gate) probe(ctx context.Context) error {
	var server *redis.Client
	var bounded bool
	switch client := g.client.(type) {
	case *redis.Client:
		server, bounded = client, client.Options().ContextTimeoutEnabled
	case *redis.ClusterClient:
		bounded = client.Options().ContextTimeoutEnabled
		var err error
		if server, err = client.MasterForKey(ctx, g.key); err != nil {
			return err
		}
	default:
		return fmt.Errorf("%w: the client is a %T: want a *redis.Client or a *redis.ClusterClient", fence.ErrMalformed, client)
	}
	if !bounded {
		return fmt.Errorf("%w: the client ignores deadlines: set ContextTimeoutEnabled in its options", fence.ErrMalformed)
	}
	info, err := server.Info(ctx).Result()
	if err != nil {
		return err
	}
	if !strings.Contains(info, "\nrole:master\r") {
		return fmt.Errorf("%w: it is a replica: connect to the primary", ErrCannotFence)
	}
	if strings.Contains(info, "\nmaxmemory_policy:allkeys-") {
		return fmt.Errorf("%w: it may evict the mark: set maxmemory-policy to noeviction or a volatile-* policy", ErrCannotFence)
	}
	return nil
}
