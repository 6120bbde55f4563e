package foreign

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/redis/go-redis/v9"
	"github.com/redis/go-redis/v9/logging"

	"holdfast"
	"holdfast/engine/redislock"
	"holdfast/engine/redlock"
)

// init silences the Redis client's own log, which is one for the process and would
// go to standard error: its errors say the same.
func init() { redis.SetLogger(&logging.VoidLogger{}) }

const sentinelScheme = "redis+sentinel"

// redisServers are one Redis, or several that do not know each other.
type redisServers struct {
	servers    []*redis.Options
	noEviction bool   // turns the warning about eviction off
	primary    string // if set, the servers are Sentinels that know a primary of this name
}

func parseRedis(text string, secure func() *tls.Config) (*System, error) {
	text, noEviction := strings.CutSuffix(text, "?maxmemory-policy=noeviction")
	if strings.Contains(text, "?maxmemory") {
		return nil, errors.New("the only option is ?maxmemory-policy=noeviction")
	}
	port := "6379"
	if strings.HasPrefix(text, sentinelScheme) {
		port = "26379"
	}
	a, err := split(text, port)
	if err != nil {
		return nil, err
	}
	r := redisServers{noEviction: noEviction}
	name, database := "Redis", a.path
	switch n := len(a.hosts); {
	case a.scheme == sentinelScheme:
		r.primary, database, _ = strings.Cut(a.path, "/")
		if r.primary == "" {
			return nil, errors.New("want the primary's name after the Sentinels, such as /mymaster")
		}
	case a.scheme == "redlock":
		if name = "Redlock"; n < 3 || n%2 == 0 {
			return nil, fmt.Errorf("%d servers: want an odd number of independent servers, 3 or more", n)
		}
	case n != 1:
		return nil, fmt.Errorf("%d servers: want one; for independent servers, use redlock://%s", n, strings.Join(a.hosts, ","))
	}
	if secure == nil && a.scheme == "rediss" {
		secure = func() *tls.Config { return &tls.Config{} }
	}
	db := 0
	if database != "" {
		if db, err = strconv.Atoi(database); err != nil || db < 0 {
			return nil, fmt.Errorf("database %q: want its number, such as 0", database)
		}
	}
	d := &dialler{hosts: a.hosts, secure: secure, discovers: r.primary != ""}
	for _, host := range a.hosts {
		r.servers = append(r.servers, &redis.Options{Addr: host, Username: a.user, Password: a.password, DB: db, Dialer: d.open})
	}
	return &System{Name: name, shown: a.shown(), kind: r, dial: d}, nil
}

func (r redisServers) clients() (clients []*redis.Client) {
	if r.primary == "" {
		for _, server := range r.servers {
			clients = append(clients, redis.NewClient(server))
		}
		return clients
	}
	first := r.servers[0]
	o := &redis.FailoverOptions{
		MasterName: r.primary, Username: first.Username, Password: first.Password, DB: first.DB, Dialer: first.Dialer,
		SentinelPassword: first.Password, // a Sentinel without a password accepts any
	}
	for _, server := range r.servers {
		o.SentinelAddrs = append(o.SentinelAddrs, server.Addr)
	}
	return []*redis.Client{redis.NewFailoverClient(o)}
}

func (r redisServers) open(_ context.Context, _ string, o *holdfast.Options) (*Line, error) {
	clients := r.clients()
	free := func() (err error) {
		for _, c := range clients {
			err = errors.Join(err, c.Close())
		}
		return err
	}
	var l *holdfast.EfficiencyLocker
	var err error
	switch {
	case len(clients) == 1 && r.noEviction:
		l, err = redislock.New(clients[0], o, redislock.AssumeNoEviction())
	case len(clients) == 1:
		l, err = redislock.New(clients[0], o)
	case r.noEviction:
		l, err = redlock.NewAssumingNoEviction(clients, o)
	default:
		l, err = redlock.New(clients, o)
	}
	if err != nil {
		return nil, errors.Join(err, free())
	}
	return &Line{Efficiency: l, free: free}, nil
}

func (r redisServers) clear(context.Context, string) error { return nil }
