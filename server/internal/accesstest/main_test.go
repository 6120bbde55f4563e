package accesstest

import (
	"context"
	"crypto/sha256"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"holdfast/driver/drivertest"
	"holdfast/engine/cluster"
	"holdfast/internal/harness/port"
	"holdfast/internal/node/policy"
	"holdfast/internal/testkit/testwait"
	"holdfast/server"
	"holdfast/server/peer"
	"holdfast/server/store"
)

func init() { store.SetSegmentBytes(256 << 10) }

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func must[T any](v T, err error) func(*testing.T) T {
	return func(t *testing.T) T {
		t.Helper()
		check(t, err)
		return v
	}
}

func errOf[T any](_ T, err error) error { return err }

func wantError(t *testing.T, text string, err error) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), text) {
		t.Fatalf("got %v, want an error with %q", err, text)
	}
}

// secretOf returns an identity's token and password.
func secretOf(name string) string {
	if name == "" {
		return ""
	}
	return name + "-0123456789abcdef"
}

// cheapHash returns the stored form of a password that takes no time to check.
func cheapHash(secret string) string {
	password := policy.Password{Iterations: 1}
	key, _ := password.Derive(secret)
	password.Verifier = sha256.Sum256(key)
	return password.String()
}

// policyOf returns a policy with an admin, and with identities given as
// "NAME RIGHTS PREFIXES [QUOTAS]". The prefixes are of locks and of keys.
func policyOf(identities ...string) string {
	roles, users := "roles:\n", "identities:\n"
	for _, line := range append(identities, `admin operate "*"`) {
		f := strings.SplitN(line+" ", " ", 4)
		password := cheapHash(secretOf(f[0]))
		roles += fmt.Sprintf("  %s: [{allow: [%s], locks: [%s], keys: [%[3]s]}]\n", f[0], f[1], f[2])
		users += fmt.Sprintf("  %s: {roles: %[1]s, certificates: %[1]s, tokens: %s, password: %q, quotas: {%s}}\n", f[0], secretOf(f[0]), password, f[3])
	}
	return roles + users
}

type member struct {
	*server.Server
	t     *testing.T
	name  string
	peers *drivertest.Proxy // in front of its peer port
	cfg   server.Config
}

func config(t *testing.T) server.Config {
	return server.Config{Dir: t.TempDir(), Listen: "127.0.0.1:0", EtcdListen: "127.0.0.1:0", Pprof: true, Logger: slog.New(slog.DiscardHandler)}
}

func newMember(t *testing.T, s *server.Server) *member {
	t.Cleanup(func() { check(t, s.Stop(context.Background())) })
	return &member{Server: s, t: t}
}

func start(t *testing.T, cfg server.Config) *member {
	m := newMember(t, must(server.Start(t.Context(), cfg))(t))
	m.cfg = cfg
	m.awaitReady()
	return m
}

func (m *member) awaitReady() {
	testwait.Until(m.t, "a linearizable read", func() bool { return errOf(m.http("", m.EtcdAddr(), "/health", "")) == nil })
}

// startCluster returns three members, the leader first. Its long election timeout
// keeps the leader in place on a busy machine.
func startCluster(t *testing.T, change ...func(*server.Config)) []*member {
	var founders [3]peer.Founder
	var configs [3]server.Config
	var proxies [3]*drivertest.Proxy
	for i := range configs {
		configs[i] = config(t)
		configs[i].ElectionTimeout = 2 * time.Second
		configs[i].Cluster = server.ClusterConfig{Name: fmt.Sprint("m", i), PeerListen: port.For(t), Founders: founders[:]}
		for _, f := range change {
			f(&configs[i])
		}
		proxies[i] = drivertest.NewProxy(t, configs[i].Cluster.PeerListen)
		founders[i] = peer.Founder{Name: configs[i].Cluster.Name, Addr: proxies[i].Addr()}
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	var servers [3]*server.Server
	var errs [3]error
	var started sync.WaitGroup
	for i := range configs {
		started.Go(func() { servers[i], errs[i] = server.Start(ctx, configs[i]) })
	}
	started.Wait()
	members := make([]*member, 3)
	for i := range members {
		members[i] = newMember(t, must(servers[i], errs[i])(t))
		members[i].name, members[i].peers, members[i].cfg = founders[i].Name, proxies[i], configs[i]
		members[i].awaitReady()
	}
	testwait.Until(t, "a leader", func() bool {
		members = append(members[1:], members[0])
		return field(members[0].do("", "GetStatus", `{}`), "role") == "leader"
	})
	return members
}

func (m *member) apply(identities ...string) {
	m.t.Helper()
	m.do("admin", "ApplyPolicy", `{"policy":%q}`, policyOf(identities...))
}

func (m *member) native(name string) *cluster.Client {
	c := must(cluster.Dial(m.t.Context(), m.Addr(), &cluster.Options{AuthToken: secretOf(name), Label: name, TTL: time.Hour, OpenTimeout: time.Minute}))(m.t)
	m.t.Cleanup(func() { _ = c.Close(context.Background()) })
	return c
}

func (m *member) etcd(name string) *clientv3.Client {
	c := must(clientv3.New(clientv3.Config{Endpoints: []string{m.EtcdAddr()}, Username: name, Password: secretOf(name), Logger: zap.NewNop()}))(m.t)
	m.t.Cleanup(func() { _ = c.Close() })
	return c
}

// open opens a session and returns its reference as JSON.
func (m *member) open(name, label string) string {
	m.t.Helper()
	res := m.do(name, "OpenSession", `{"ttlMs":3600000,"label":%q}`, label)
	return fmt.Sprintf(`{"id":%q,"secret":%q}`, field(res, "sessionId"), field(res, "secret"))
}

const acquireJSON = `{"session":%s,"request":{"lane":%d,"n":1},"lock":%q}`
