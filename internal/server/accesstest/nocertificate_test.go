package accesstest

import (
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"holdfast/engine/cluster"
	"holdfast/internal/base/tlsfiles"
	"holdfast/internal/server"
	"holdfast/internal/testkit/lockertest"
	"holdfast/internal/testkit/servertest"
	"holdfast/internal/testkit/testwait"
	"holdfast/internal/testkit/tlstest"
	"holdfast/internal/testkit/virtual"
)

// optionalCluster has three members on which client certificates are optional.
type optionalCluster struct {
	t               *testing.T
	members         []*servertest.Server
	certified, bare *tls.Config
}

func startOptionalCluster(t *testing.T) *optionalCluster {
	ca := tlstest.NewCA(t, "CA")
	cert, key, root := ca.Write(t.TempDir(), "all", tlstest.Certificate{CommonName: "root", DNSNames: []string{"m0", "m1", "m2"}, IPs: []net.IP{{127, 0, 0, 1}}})
	c := &optionalCluster{t: t, bare: &tls.Config{RootCAs: ca.Pool()}}
	c.certified = &tls.Config{RootCAs: ca.Pool(), Certificates: []tls.Certificate{must(tls.LoadX509KeyPair(cert, key))(t)}}
	c.members = servertest.StartCluster(t, func(cfg *server.Config) {
		cfg.TLS, cfg.ClientCertsOptional, cfg.OperatorCertNames = tlsfiles.Files{Cert: cert, Key: key, CA: root}, true, []string{"root"}
		cfg.EtcdListen, cfg.Pprof, cfg.Console, cfg.ElectionTimeout = "127.0.0.1:0", true, true, 2*time.Second
		cfg.Cluster.TLS = peerFiles(t, cfg.Cluster.Name)
	})
	for _, s := range c.members {
		testwait.Until(t, "a linearizable read", func() bool { return strings.HasPrefix(c.ask(c.certified, "", s.EtcdAddr(), "/health", ""), "200") })
	}
	return c
}

// open makes a GET, or a POST with a body.
func (c *optionalCluster) open(conf *tls.Config, identity, addr, path, body string) (*http.Response, error) {
	req := must(http.NewRequestWithContext(c.t.Context(), http.MethodGet, "https://"+addr+path, strings.NewReader(encodeBytes(body))))(c.t)
	if authenticate(req.Header, identity); body != "" {
		req.Method = http.MethodPost
		req.Header.Set("Content-Type", "application/json")
	}
	return (&http.Client{Transport: &http.Transport{DialContext: virtual.NetDialer(c.t), TLSClientConfig: conf, DisableKeepAlives: true}, Timeout: time.Minute}).Do(req)
}

// ask returns the status code and the body, or the error.
func (c *optionalCluster) ask(conf *tls.Config, identity, addr, path, body string) string {
	res, err := c.open(conf, identity, addr, path, body)
	if err != nil {
		return err.Error()
	}
	defer res.Body.Close()
	text, _ := io.ReadAll(io.LimitReader(res.Body, 300))
	return fmt.Sprintf("%d %s", res.StatusCode, text)
}

func (c *optionalCluster) setPolicy(body string) {
	testwait.Until(c.t, "the leader to change the policy", func() bool {
		for _, s := range c.members {
			if strings.HasPrefix(c.ask(c.certified, "", s.Addr(), "/holdfast.v1.AccessService/ApplyPolicy", body), "200") {
				return true
			}
		}
		return false
	})
}

// wantNothingServed tries every native method, every kind of page and the etcd port.
func (c *optionalCluster) wantNothingServed() {
	for _, s := range c.members {
		testwait.Until(c.t, "the refusal", func() bool { return strings.HasPrefix(c.ask(c.bare, "team", s.Addr(), "/readyz", ""), "403") })
		requests := [][3]string{{s.Addr(), "/grpc.health.v1.Health/Check", "{}"}, {s.EtcdAddr(), "/version"}, {s.EtcdAddr(), "/health"}}
		for _, path := range []string{"/", "/metrics", "/healthz", "/console", "/debug/pprof/", "/v1/watch", "/v1/session", "/v1/frames", "/.well-known/jwks.json"} {
			requests = append(requests, [3]string{s.Addr(), path})
		}
		for _, path := range []string{"kv/range", "kv/put", "kv/txn", "lease/grant", "lease/keepalive", "lease/revoke", "cluster/member/list", "auth/authenticate", "watch"} {
			requests = append(requests, [3]string{s.EtcdAddr(), "/v3/" + path, "{}"})
		}
		for name, d := range methods() {
			if !strings.HasPrefix(name, "etcd.") {
				requests = append(requests, [3]string{s.Addr(), fmt.Sprintf("/%s/%s", d.Parent().FullName(), d.Name()), "{}"})
			}
		}
		for _, r := range requests {
			if got := c.ask(c.bare, "team", r[0], r[1], r[2]); !strings.HasPrefix(got, "403") && !strings.HasPrefix(got, "503") {
				c.t.Errorf("%s without a policy: %s", r[1], got)
			}
		}
		wantError(c.t, "permission denied", errOf(c.etcd(s, "").MemberList(c.t.Context())))
	}
}

func (c *optionalCluster) etcd(s *servertest.Server, name string) *clientv3.Client {
	return dialEtcd(c.t, clientv3.Config{Endpoints: []string{s.EtcdAddr()}, TLS: c.bare, Username: name, Password: secretOf(name)})
}

func TestCallersWithoutCertificateNeedAPolicy(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		c := startOptionalCluster(t)
		c.wantNothingServed()

		const password = "k7Qw2xVb9ZpL"
		const open = `roles: {all: [{allow: [lock, write], locks: ["*"], keys: ["*"]}], admin: [{allow: [operate], locks: ["*"]}]}
identities:
  admin: {roles: [admin], certificates: [admin]}
  anonymous: {roles: [all]}
  team: {roles: [all], tokens: [%[1]s], password: %[2]q}`
		c.setPolicy(fmt.Sprintf(`{"policy":%q}`, fmt.Sprintf(open, secretOf("team"), cheapHash(password))))
		var streams []*http.Response
		for i, s := range c.members { // two of them forward
			// The rights of anonymous are only for those whom the CA has vouched for.
			for identity, want := range map[string]string{"team": "200", "": "403", "unknown": "403"} {
				testwait.Until(t, "an answer of "+want+" for "+identity, func() bool {
					return strings.HasPrefix(c.ask(c.bare, identity, s.Addr(), "/holdfast.v1.LockService/OpenSession", `{"ttlMs":3600000}`), want)
				})
			}
			wantError(t, "user name is empty", errOf(c.etcd(s, "").Put(t.Context(), "key", "")))
			byPassword := dialEtcd(t, clientv3.Config{Endpoints: []string{s.EtcdAddr()}, TLS: c.bare, Username: "team", Password: password})
			must(byPassword.Put(t.Context(), "key", ""))(t)
			check(t, byPassword.Close())
			byToken := dialNative(t, s.Addr(), cluster.Options{TLS: c.bare, AuthToken: secretOf("team"), TTL: time.Hour})
			must(byToken.Locker().Acquire(t.Context(), fmt.Sprint("lock", i)))(t)
			check(t, lockertest.Close(byToken))

			lease := field(c.ask(c.bare, "team", s.EtcdAddr(), "/v3/lease/grant", `{"TTL":3600}`), "ID")
			streams = append(streams, c.keepAliveStream(s, lease), must(c.open(c.bare, "team", s.EtcdAddr(), "/v3/watch", `{"create_request":{"key":<key>}}`))(t))

			config := c.bare.Clone()
			config.InsecureSkipVerify = true // the peer port has another authority
			conn := tls.Client(virtual.Dial(t, s.PeerAddr()), config)
			wantError(t, "certificate required", errOf(conn.Read(make([]byte, 1))))
			_ = conn.Close()
		}

		c.setPolicy(`{"remove":true}`)
		for _, res := range streams {
			if _, err := io.Copy(io.Discard, res.Body); res.StatusCode != http.StatusOK || strings.Contains(fmt.Sprint(err), "Timeout") {
				t.Errorf("%s: %s, %v; want a stream that ends with the policy", res.Request.URL, res.Status, err)
			}
			_ = res.Body.Close()
		}
		c.wantNothingServed()
	})
}

// keepAliveStream renews a lease once, and leaves the stream open.
func (c *optionalCluster) keepAliveStream(s *servertest.Server, lease string) *http.Response {
	more, end := io.Pipe()
	c.t.Cleanup(func() { _ = end.Close() })
	req := must(http.NewRequestWithContext(c.t.Context(), http.MethodPost, "https://"+s.EtcdAddr()+"/v3/lease/keepalive", io.MultiReader(strings.NewReader(`{"ID":"`+lease+`"}`+"\n"), more)))(c.t)
	authenticate(req.Header, "team")
	return must((&http.Client{Transport: &http.Transport{DialContext: virtual.NetDialer(c.t), TLSClientConfig: c.bare}, Timeout: time.Minute}).Do(req))(c.t)
}
