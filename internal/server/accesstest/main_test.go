package accesstest

import (
	"crypto/sha256"
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"

	"holdfast/engine/cluster"
	"holdfast/internal/server"
	"holdfast/internal/state/policy"
	"holdfast/internal/testkit/lockertest"
	"holdfast/internal/testkit/servertest"
	"holdfast/internal/testkit/testutil"
	"holdfast/internal/testkit/testwait"
	"holdfast/internal/testkit/virtual"
)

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
	t            *testing.T
	http1, http2 *http.Client
}

func newMember(t *testing.T, s *servertest.Server) *member {
	secure := !s.Config.TLS.IsZero()
	return &member{s, t, newHTTPClient(t, secure, false), newHTTPClient(t, secure, true)}
}

func config(t *testing.T) server.Config {
	return server.Config{Dir: virtual.Dir(t), EtcdListen: "127.0.0.1:0", Pprof: true}
}

func start(t *testing.T, cfg server.Config) *member {
	m := newMember(t, servertest.Start(t, cfg))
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
		members = append(members, newMember(t, s))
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
	return dialNative(m.t, m.Addr(), cluster.Options{AuthToken: secretOf(name), Label: name, TTL: time.Hour, OpenTimeout: time.Minute})
}

func (m *member) etcd(name string) *clientv3.Client {
	return dialEtcd(m.t, clientv3.Config{Endpoints: []string{m.EtcdAddr()}, Username: name, Password: secretOf(name)})
}

// open opens a session and returns its reference as JSON.
func (m *member) open(name, label string) string {
	m.t.Helper()
	res := m.do(name, "OpenSession", `{"ttlMs":3600000,"label":%q}`, label)
	return fmt.Sprintf(`{"id":%q,"secret":%q}`, field(res, "sessionId"), field(res, "secret"))
}

const acquireJSON = `{"session":%s,"request":{"lane":%d,"n":1},"lock":%q}`

// dialEtcd returns an etcd client on the test's network, which is closed when the test ends.
func dialEtcd(t *testing.T, cfg clientv3.Config) *clientv3.Client {
	cfg.Logger, cfg.DialOptions = zap.NewNop(), []grpc.DialOption{grpc.WithContextDialer(virtual.Dialer(t))}
	c := must(clientv3.New(cfg))(t)
	t.Cleanup(func() { _ = c.Close() })
	return c
}

// dialNative returns a Go client on the test's network, which is closed when the test ends.
func dialNative(t *testing.T, addr string, o cluster.Options) *cluster.Client {
	o.Dialer, o.Clock = virtual.NetDialer(t), virtual.Clock(t)
	c := must(cluster.Dial(t.Context(), addr, &o))(t)
	t.Cleanup(func() { _ = lockertest.Close(c) })
	return c
}

var denial = regexp.MustCompile(`permission denied|authentication required|user name is empty|invalid auth token`)

func frame(body string) string {
	return `{"frames":[{"id":1,"attach":{"session":$SESSION,"instance":<0123456789abcdef>,"number":ATTACH_NUMBER}}]}` + "\n" + `{"frames":[{"id":2,` + body + `}]}`
}
