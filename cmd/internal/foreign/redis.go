package foreign

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"slices"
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

// redisServers are one Redis or cluster, or several that do not know each other.
type redisServers struct {
	redisAddress
	dial *dialler
}

func parseRedis(text string, secure func() *tls.Config) (*System, error) {
	a, err := parseRedisAddress(text)
	if err != nil {
		return nil, err
	}
	secure, err = a.tlsSource(secure)
	if err != nil {
		return nil, err
	}
	name := "Redis"
	if a.layout == redlockLayout {
		name = "Redlock"
	}
	d := &dialler{hosts: a.hosts, secure: secure, discovers: a.layout == sentinelLayout}
	return &System{Name: name, shown: a.shown(), kind: redisServers{a, d}, dial: d}, nil
}

// options returns the settings of a client that starts at seed.
func (r redisServers) options(seed string) *redis.UniversalOptions {
	o := &redis.UniversalOptions{
		Addrs: []string{seed}, Username: r.user, Password: r.password, DB: r.db, Protocol: r.protocol, ContextTimeoutEnabled: true,
		Dialer: func(ctx context.Context, network, address string) (net.Conn, error) {
			return r.dial.openFrom(ctx, network, address, seed)
		},
	}
	if r.dial.secure != nil {
		o.TLSConfig = new(tls.Config) // selects the TLS ports of a cluster's nodes; the dialer does the handshake
	}
	return o
}

func (r redisServers) clients() (clients []redis.UniversalClient) {
	switch r.layout {
	case sentinelLayout:
		return append(clients, r.failoverClient())
	case clusterLayout:
		o := r.options(r.hosts[0]).Cluster()
		o.Addrs = slices.Clone(r.hosts)
		return append(clients, redis.NewClusterClient(o))
	}
	for _, host := range r.hosts {
		clients = append(clients, redis.NewClient(r.options(host).Simple()))
	}
	return clients
}

func (r redisServers) failoverClient() *redis.Client {
	o := r.options("").Failover()
	o.MasterName, o.SentinelAddrs = r.primary, r.hosts
	password := r.params["sentinel_password"]
	if user := r.params["sentinel_username"]; user != "" || r.user == "" || password == "" {
		o.SentinelUsername, o.SentinelPassword = user, password // a Sentinel without a password accepts any
	} else {
		o.OnConnect = func(ctx context.Context, conn *redis.Conn) error { return r.loginToSentinel(ctx, conn, password) }
	}
	return redis.NewFailoverClient(o)
}

// loginToSentinel sends the password alone, and the user only after a refusal. Most Sentinels do not
// know the primary's users, and refuse them even if they require no password.
func (r redisServers) loginToSentinel(ctx context.Context, conn *redis.Conn, password string) error {
	if strings.Contains(conn.String(), "<FailoverClient ") { // the name of connections to the primary
		return nil
	}
	// A Sentinel without a password refuses AUTH, so the query decides.
	if err := conn.Auth(ctx, password).Err(); err != nil && !IsReply(err) {
		return err
	}
	err := conn.Process(ctx, redis.NewCmd(ctx, "sentinel", "get-master-addr-by-name", r.primary))
	switch {
	case redis.IsAuthError(err), redis.IsPermissionError(err):
		return conn.AuthACL(ctx, r.user, password).Err()
	case IsReply(err):
		return nil // the client's own query reports it
	}
	return err
}

func (r redisServers) newLocker(clients []redis.UniversalClient, o *holdfast.Options) (*holdfast.EfficiencyLocker, error) {
	if r.layout == redlockLayout {
		options := []redlock.Option{redlock.KeyPrefix(r.prefix)}
		if r.noEviction {
			options = append(options, redlock.AssumeNoEviction())
		}
		return redlock.NewUniversal(clients, o, options...)
	}
	options := []redislock.Option{redislock.KeyPrefix(r.prefix)}
	if r.noEviction {
		options = append(options, redislock.AssumeNoEviction())
	}
	return redislock.NewUniversal(clients[0], o, options...)
}

func (r redisServers) open(_ context.Context, _ string, o *holdfast.Options) (*Line, error) {
	clients := r.clients()
	free := func() (err error) {
		for _, c := range clients {
			err = errors.Join(err, c.Close())
		}
		return err
	}
	l, err := r.newLocker(clients, o)
	if err != nil {
		return nil, errors.Join(err, free())
	}
	return &Line{Efficiency: l, free: free}, nil
}

func (r redisServers) clear(context.Context, string) error { return nil }
