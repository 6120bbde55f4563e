package lab

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"

	"holdfast/internal/harness/localcluster"
)

const (
	redisProgram = "redis-server"
	redisServers = 5
	// redisKey is where the Redlock engine keeps the lock. The value starts with
	// the session's random ID and includes its label.
	redisKey = "holdfast:lock:" + lockName
	// shownValue is how many characters of that ID the page shows.
	shownValue = 5
)

// redisServer is a [localcluster.Server] for independent Redis servers without
// persistence.
type redisServer struct{}

// Command implements [localcluster.Server].
func (redisServer) Command(c *localcluster.Cluster, n *localcluster.Node) ([]string, error) {
	host, port, err := net.SplitHostPort(n.Client)
	return []string{redisProgram, "--bind", host, "--port", port, "--dir", c.Dir, "--save", "", "--appendonly", "no"}, err
}

// Status implements [localcluster.Server].
func (redisServer) Status(ctx context.Context, _ *localcluster.Cluster, n *localcluster.Node) (*localcluster.Status, error) {
	client := redisClient(n)
	defer client.Close()
	err := client.Ping(ctx).Err()
	return &localcluster.Status{Ready: err == nil}, err
}

func redisClient(n *localcluster.Node) *redis.Client {
	return redis.NewClient(&redis.Options{Addr: n.Client, MaxRetries: -1, ReadTimeout: askWithin})
}

// startRedis starts the Redis servers and connects to each.
func (r *round) startRedis(ctx context.Context) error {
	err := r.startServers(ctx, localcluster.Config{Size: redisServers, Server: redisServer{}, Prepare: func(i int, n *localcluster.Node) error {
		n.Name = fmt.Sprint("redis", i+1)
		return nil
	}})
	if err != nil {
		return err
	}
	var clients []*redis.Client
	for _, n := range r.servers.Nodes {
		client := redisClient(n)
		clients = append(clients, client)
		r.servers.OnClose(func() { _ = client.Close() })
	}
	r.observe = func(ctx context.Context) observation { return observeRedis(ctx, r.servers.Nodes, clients) }
	return nil
}

// observeRedis reads the lock's key on every server. The holder is the worker whose
// value is on a majority, for as long as a majority keeps it.
//
// It is no method of round, or every importer would compile thousands of go-redis's wrappers again.
func observeRedis(ctx context.Context, nodes []*localcluster.Node, clients []*redis.Client) (o observation) {
	const majority = redisServers/2 + 1
	expiries := map[holder][]time.Time{}
	for i, n := range nodes {
		state := serverState{Name: n.Name, PID: runningPID(n)}
		if state.PID != 0 {
			h, expires, err := readRedisKey(ctx, clients[i])
			state.holder, state.Ready = h, err == nil
			expiries[h] = append(expiries[h], expires)
		}
		o.servers = append(o.servers, state)
	}
	for h, times := range expiries {
		if h.Worker != "" && len(times) >= majority {
			slices.SortFunc(times, time.Time.Compare)
			o.holder, o.expires = h, times[len(times)-majority]
		}
	}
	return o
}

func readRedisKey(ctx context.Context, client *redis.Client) (h holder, expires time.Time, err error) {
	asked, tx := time.Now(), client.TxPipeline()
	get, ttl := tx.Get(ctx, redisKey), tx.PTTL(ctx, redisKey)
	if _, err := tx.Exec(ctx); err != nil && !errors.Is(err, redis.Nil) {
		return h, expires, err
	}
	for _, name := range cast {
		if value := get.Val(); strings.Contains(value, "worker "+name) {
			h = holder{Worker: name, LockValue: value[:shownValue]}
		}
	}
	return h, asked.Add(ttl.Val()), nil
}
