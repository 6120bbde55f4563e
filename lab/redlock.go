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

	"holdfast/internal/harness/port"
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

// startRedis starts independent Redis servers without persistence.
func (r *round) startRedis(ctx context.Context) error {
	addrs, free, err := port.Reserve(redisServers)
	if err != nil {
		return err
	}
	r.cleanups = append(r.cleanups, free)
	var clients []*redis.Client
	for i, addr := range addrs {
		host, number, _ := net.SplitHostPort(addr)
		r.servers = append(r.servers, &serverProcess{name: fmt.Sprint("redis", i+1), addr: addr, command: []string{
			redisProgram, "--bind", host, "--port", number, "--dir", r.dir, "--save", "", "--appendonly", "no",
		}})
		client := redis.NewClient(&redis.Options{Addr: addr, MaxRetries: -1, ReadTimeout: askWithin})
		clients = append(clients, client)
		r.cleanups = append(r.cleanups, func() { _ = client.Close() })
	}
	r.observe = func(ctx context.Context) observation { return r.observeRedis(ctx, clients) }
	return r.startServers(ctx)
}

// observeRedis reads the lock's key on every server. The holder is the worker whose
// value is on a majority, for as long as a majority keeps it.
func (r *round) observeRedis(ctx context.Context, clients []*redis.Client) (o observation) {
	const majority = redisServers/2 + 1
	expiries := map[holder][]time.Time{}
	for i, s := range r.servers {
		state := serverState{Name: s.name}
		if state.PID, _ = s.pid(); state.PID != 0 {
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
