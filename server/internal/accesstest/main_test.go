package accesstest

import (
	"context"
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"holdfast/engine/cluster"
	"holdfast/internal/node/policy"
	"holdfast/internal/testkit/servertest"
	"holdfast/internal/testkit/testutil"
	"holdfast/internal/testkit/testwait"
	"holdfast/server"
	"holdfast/server/store"
)

func init() { store.SetSegmentBytes(256 << 10) }

var check = testutil.Check

func must[T any](v T, err error) func(testing.TB) T { return testutil.Must(v, err) }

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
	*servertest.Server
	t *testing.T
}

func config(t *testing.T) server.Config {
	return server.Config{Dir: t.TempDir(), EtcdListen: "127.0.0.1:0", Pprof: true}
}

func start(t *testing.T, cfg server.Config) *member {
	m := &member{servertest.Start(t, cfg), t}
	m.awaitReady()
	return m
}

func (m *member) awaitReady() {
	testwait.Until(m.t, "a linearizable read", func() bool { return errOf(m.http("", m.EtcdAddr(), "/health", "")) == nil })
}

// startCluster returns three members, the leader first. Its long election timeout
// keeps the leader in place on a busy machine.
func startCluster(t *testing.T, change ...func(*server.Config)) []*member {
	defaults := func(c *server.Config) { c.EtcdListen, c.Pprof, c.ElectionTimeout = "127.0.0.1:0", true, 2*time.Second }
	var members []*member
	for i, s := range servertest.StartCluster(t, slices.Insert(change, 0, defaults)...) {
		members = append(members, &member{s, t})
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
