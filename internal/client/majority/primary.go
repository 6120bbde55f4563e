package majority

import (
	"context"
	"errors"
	"net"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"

	"holdfast/driver"
	"holdfast/internal/client/endpoint"
)

// searchDelay is how long a server may take before its name's other addresses are tried.
const searchDelay = 250 * time.Millisecond

// A route is the client that a node's commands use. Normally it is the caller's,
// which always dials the first reachable address of its name. If that server is
// silent or a replica, it is a copy of the client for another address.
type route struct {
	client *redis.Client
	addr   endpoint.Address
	info   map[string]string // the fields of INFO when the route was found
	ctx    context.Context   // ends when the route is replaced
	close  context.CancelFunc
}

func (n *node) newRoute(a endpoint.Address) *route {
	r := &route{client: n.given, addr: a}
	r.ctx, r.close = context.WithCancel(n.ctx)
	if a.Resolved() {
		o := *n.given.Options()
		o.MinIdleConns = 0
		o.PushNotificationProcessor, o.MaintNotificationsConfig = nil, nil // the caller's client modifies these
		o.Dialer = func(ctx context.Context, _, _ string) (net.Conn, error) { return a.Dial(ctx, n.given.Options().Dialer) }
		r.client = redis.NewClient(&o)
		context.AfterFunc(r.ctx, func() { r.client.Close() })
	}
	return r
}

func (n *node) client() *redis.Client { return n.route.Load().client }

// findPrimary switches to the first address at which a primary answers, and
// returns that server's INFO. Unless byName is set, it skips the caller's client.
func (n *node) findPrimary(ctx context.Context, byName bool) (map[string]string, error) {
	old := n.route.Load()
	found, err := endpoint.Find(ctx, []string{n.addr}, searchDelay, func(ctx context.Context, a endpoint.Address) (r *route, err error) {
		if !byName && !a.Resolved() {
			return nil, endpoint.ErrNoAlternative
		}
		r = n.newRoute(a)
		if r.info, err = primaryInfo(ctx, r.client); err != nil {
			r.close()
			if kindOf(err) != driver.Unavailable {
				err = endpoint.Final(err)
			}
		}
		return r, err
	}, func(r *route) { r.close() })
	if err != nil {
		return nil, err
	}
	if same := old.addr == found.addr && old.info["run_id"] == found.info["run_id"]; !same && n.route.CompareAndSwap(old, found) {
		old.close()
	} else {
		found.close()
	}
	return found.info, nil
}

// search runs findPrimary in the background, unless it is running there.
func (n *node) search() {
	if n.searching.CompareAndSwap(false, true) {
		go func() {
			defer n.searching.Store(false)
			ctx, cancel := context.WithTimeout(n.ctx, openBound)
			defer cancel()
			_, _ = n.findPrimary(ctx, true) // the next failed command searches again
		}()
	}
}

// process runs a command once, and searches for the primary if it is slow or fails.
func (n *node) process(ctx context.Context, on line, cmd *redis.Cmd) {
	defer time.AfterFunc(searchDelay, n.search).Stop()
	err := on.Process(ctx, single{cmd})
	if err == nil || refused(err) {
		n.silent.Store(false)
	}
	if err != nil && kindOf(err) == driver.Unavailable {
		n.search()
	}
}

// primaryInfo returns the fields of INFO if client leads to a standalone primary.
func primaryInfo(ctx context.Context, client *redis.Client) (map[string]string, error) {
	for stale := client.PoolStats().IdleConns; ; stale-- {
		text, err := client.Info(ctx).Result()
		hidden := redis.HasErrorPrefix(err, "NOPERM") || redis.HasErrorPrefix(err, "unknown command")
		if err != nil && !hidden {
			return nil, err
		}
		info := map[string]string{}
		for line := range strings.Lines(text) {
			name, value, _ := strings.Cut(strings.TrimRight(line, "\r\n"), ":")
			info[name] = value
		}
		switch {
		case info["cluster_enabled"] == "1":
			return nil, errCluster
		case info["redis_mode"] == "sentinel":
			return nil, errSentinel
		case info["role"] == "master":
			return info, nil
		}
		// The address may lead to the new primary by now. go-redis drops a pooled
		// connection only when it refuses a write, so send one that changes nothing.
		err = client.Process(ctx, single{redis.NewCmd(ctx, "del", "holdfast:probe")})
		if hidden && !redis.IsReadOnlyError(err) {
			return info, err // without INFO, a server that accepts writes is the primary
		}
		if stale == 0 || !redis.IsReadOnlyError(err) {
			return nil, errors.New("the server is a replica: connect to the primary")
		}
	}
}
