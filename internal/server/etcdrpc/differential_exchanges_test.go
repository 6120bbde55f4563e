//go:build integration

package etcdrpc_test

import (
	"context"
	"crypto/sha256"
	"flag"
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc/metadata"

	"holdfast/engine/cluster"
	"holdfast/internal/state/policy"
	"holdfast/internal/testkit/etcdtest"
	"holdfast/internal/testkit/lockertest"
	"holdfast/internal/testkit/testwait"
)

const (
	watchMethod, keepAliveMethod = "etcdserverpb.Watch.Watch", "etcdserverpb.Lease.LeaseKeepAlive"
	// The user ann may write the keys that start with "a". "YS8x" is a/1, and "Yg==" is b.
	watchOwn, ownLease = `{"create_request":{"key":"YS8x"}}`, `{"ID":1}`
)

var diffPatience = flag.Duration("patience", 5*time.Second, "how long TestDifferentialExchanges waits for the end of a stream")

var exchanges = []exchange{
	{"range", "etcdserverpb.KV.Range", "POST /v3/kv/range", `{"key":"YS8x"}`},
	{"range of another key", "etcdserverpb.KV.Range", "POST /v3/kv/range", `{"key":"Yg=="}`},
	{"put", "etcdserverpb.KV.Put", "POST /v3/kv/put", `{"key":"YTI="}`},
	{"put of another key", "etcdserverpb.KV.Put", "POST /v3/kv/put", `{"key":"Yw=="}`},
	{"txn", "etcdserverpb.KV.Txn", "POST /v3/kv/txn", `{"success":[{"request_put":{"key":"YTI="}}]}`},
	{"delete", "etcdserverpb.KV.DeleteRange", "POST /v3/kv/deleterange", `{"key":"YTM="}`},
	{"grant", "etcdserverpb.Lease.LeaseGrant", "POST /v3/lease/grant", `{"TTL":600}`},
	{"revoke", "etcdserverpb.Lease.LeaseRevoke", "POST /v3/lease/revoke", `{"ID":2}`},
	{"time to live", "etcdserverpb.Lease.LeaseTimeToLive", "POST /v3/lease/timetolive", ownLease},
	{"keepalive", keepAliveMethod, "POST /v3/lease/keepalive", ownLease},
	{"keepalive of an unknown lease", keepAliveMethod, "POST /v3/lease/keepalive", `{"ID":2}`},
	{"watch", watchMethod, "POST /v3/watch", watchOwn},
	{"watch of another key", watchMethod, "POST /v3/watch", `{"create_request":{"key":"Yg=="}}`},
	{"watch of a compacted revision", watchMethod, "POST /v3/watch", `{"create_request":{"key":"YS8x","start_revision":1}}`},
	{"observe", "v3electionpb.Election.Observe", "POST /v3/election/observe", `{"name":"YQ=="}`},
	{"members", "etcdserverpb.Cluster.MemberList", "POST /v3/cluster/member/list", `{}`},
	{"status", "etcdserverpb.Maintenance.Status", "POST /v3/maintenance/status", `{}`},
	{"defragment", "etcdserverpb.Maintenance.Defragment", "POST /v3/maintenance/defragment", `{}`},
	{"auth status", "etcdserverpb.Auth.AuthStatus", "POST /v3/auth/status", `{}`},
	{"wrong password", "etcdserverpb.Auth.Authenticate", "POST /v3/auth/authenticate", `{"name":"ann","password":"wrong"}`},
	{"version", "", "GET /version", ""},
	{"health", "", "GET /health", ""},
	{"liveness", "", "GET /livez?verbose", ""},
	{"readiness", "", "GET /readyz", ""},
}

var oversized = []exchange{
	{"put of 1.4 MiB", "etcdserverpb.KV.Put", "POST /v3/kv/put", `{"key":"YTI=","value":"` + strings.Repeat("A", 1912<<10) + `"}`},
	{"put of 1.6 MiB", "etcdserverpb.KV.Put", "POST /v3/kv/put", `{"key":"YTI=","value":"` + strings.Repeat("A", 2184<<10) + `"}`},
	{"put of 3 MiB", "etcdserverpb.KV.Put", "POST /v3/kv/put", `{"key":"YTI=","value":"` + strings.Repeat("A", 4<<20) + `"}`},
}

// intended lists the differences that docs/guides/etcd-api.md describes. In the exchanges that
// match, it rewrites etcd's transcript into Holdfast's.
var intended = []struct{ exchanges, etcd, holdfast string }{
	{`^HTTP watch`, `(canceled=true.*)\nstays open`, "$1\nends"},
	{`^HTTP health`, `text/plain; charset=utf-8`, "application/json"},
	{`^HTTP put of 3 MiB`, `(?s)429(.*)code=8 message=".*"`, `400${1}code=3 message="etcdserver: request is too large"`},
	{`^open .*Watch .*withdrawn`, `.+`, "header content-type[application/grpc]\nends Unavailable"},
	{`^open .*Watch .*expired`, `.+`, "{created=true header watch_id=\"1\"}"},
	{`^open .*KeepAlive`, `(?s).+`, "{ID TTL header}"},
	// A lease's owner can renew it without a right, and for some time with an old login.
	{`^gRPC keepalive with an? (withdrawn|expired)`, `(?s).+`, "{ID TTL header}" + grpcOK},
	{`^HTTP keepalive with an? (withdrawn|expired)`, `(?s).+`, httpOK + "{result{ID TTL header}}\nends"},
	{`^gRPC keepalive of an unknown`, grpcRefusal, "{ID header}" + grpcOK},
	{`^HTTP keepalive of an unknown`, httpRefusal, httpOK + "{result{ID header}}\nends"},
	// These calls need no credential.
	{`^gRPC members`, grpcRefusal, "{header members}" + grpcOK},
	{`^HTTP members`, httpRefusal, httpOK + "{header members}\nends"},
	{`^gRPC auth status`, grpcRefusal, "{authRevision enabled=true header}" + grpcOK},
	{`^HTTP auth status`, httpRefusal, httpOK + "{authRevision enabled=true header}\nends"},
}

const (
	grpcOK, httpOK           = "\nheader content-type[application/grpc]\nends OK", "status 200, close false\nheader Content-Type[application/json]\n"
	grpcRefusal, httpRefusal = `(?s)^trailer .*`, `(?s)^status 40.*`
)

// Holdfast reports why it refuses Observe, whereas etcd ends the stream without an error.
var silentEnd, accessError = regexp.MustCompile(`^(trailer .*\nends OK|status 200.*\nends)$`), regexp.MustCompile(`user name is empty|invalid auth token|permission denied`)

// servers are an etcd and a Holdfast server with the same keys, users and rights.
type servers struct {
	t              *testing.T
	etcd, holdfast diffTarget
	root           *clientv3.Client // of etcd
	operator       *cluster.Client
}

// startServers turns authentication on if loginTTL, in seconds, is not 0.
func startServers(t *testing.T, loginTTL int) *servers {
	ctx := t.Context()
	reference := must(etcdtest.Start(t.TempDir(), "--election-timeout", "3000", "--bcrypt-cost", "4", "--auth-token-ttl", fmt.Sprint(max(loginTTL, 1))))(t)
	t.Cleanup(reference.Stop)
	m, endpoint := start(t), reference.Endpoints()[reference.Leader(t)]
	s := &servers{t: t, etcd: dialTarget(t, endpoint), holdfast: dialTarget(t, m.server.EtcdAddr())}
	for _, target := range []diffTarget{s.etcd, s.holdfast} {
		kv := pb.NewKVClient(target.conn)
		must(kv.Put(ctx, &pb.PutRequest{Key: []byte("a/1")}))(t)
		must(kv.Compact(ctx, &pb.CompactionRequest{Revision: 2}))(t)
	}
	if loginTTL == 0 {
		return s
	}
	s.root = must(clientv3.New(clientv3.Config{Endpoints: []string{endpoint}, Username: "root", Password: "root", Logger: zap.NewNop()}))(t)
	t.Cleanup(func() { _ = s.root.Close() })
	for name, password := range map[string]string{"root": "root", "ann": "first-password"} {
		must(s.root.UserAdd(ctx, name, password))(t)
		must(s.root.RoleAdd(ctx, name))(t)
		must(s.root.UserGrantRole(ctx, name, name))(t)
	}
	must(s.root.RoleGrantPermission(ctx, "ann", "a", "b", clientv3.PermissionType(clientv3.PermReadWrite)))(t)
	must(s.root.AuthEnable(ctx))(t)
	s.operator = must(cluster.Dial(ctx, m.server.Addr(), &cluster.Options{AuthToken: "test-operator-token"}))(t)
	t.Cleanup(func() { _ = lockertest.Close(s.operator) })
	s.applyPolicy(loginTTL, "a*", "first-password")
	return s
}

func (s *servers) applyPolicy(loginTTL int, keys, password string) {
	const file = `
login-ttl: %ds
roles: {ops: [{allow: [operate], locks: ["*"]}], ann: [{allow: [write], keys: [%q]}]}
identities: {ops: {roles: [ops], tokens: [test-operator-token]}, ann: {roles: [ann], password: %q}}`
	hash := policy.Password{Iterations: 1}
	hash.Verifier = sha256.Sum256(must(hash.Derive(password))(s.t))
	must(s.operator.ApplyPolicy(s.t.Context(), fmt.Sprintf(file, loginTTL, keys, hash), "test"))(s.t)
}

// tokens are a credential for etcd and one for Holdfast.
type tokens [2]string

func (s *servers) login(password string) (result tokens) {
	for i, target := range []diffTarget{s.etcd, s.holdfast} {
		result[i] = must(pb.NewAuthClient(target.conn).Authenticate(s.t.Context(), &pb.AuthenticateRequest{Name: "ann", Password: password}))(s.t).Token
	}
	return result
}

// grantLease creates lease 1 with a key, because etcd authorizes keepalives by keys.
func (s *servers) grantLease(as tokens) {
	for i, target := range []diffTarget{s.etcd, s.holdfast} {
		ctx := metadata.AppendToOutgoingContext(s.t.Context(), "token", as[i])
		must(pb.NewLeaseClient(target.conn).LeaseGrant(ctx, &pb.LeaseGrantRequest{ID: 1, TTL: 3600}))(s.t)
		must(pb.NewKVClient(target.conn).Put(ctx, &pb.PutRequest{Key: []byte("a4"), Lease: 1}))(s.t)
	}
}

// differ reports whether transcripts differ in a way that is not intended.
func differ(name string, etcd, holdfast []string) (report string) {
	want, got := strings.Join(etcd, "\n"), strings.Join(holdfast, "\n")
	for _, d := range intended {
		if regexp.MustCompile(d.exchanges).MatchString(name) {
			want = regexp.MustCompile(d.etcd).ReplaceAllString(want, d.holdfast)
		}
	}
	if got == want || strings.Contains(name, "observe") && silentEnd.MatchString(want) && accessError.MatchString(got) {
		return ""
	}
	return fmt.Sprintf("%s\nHoldfast: %q\netcd:     %q", name, holdfast, etcd)
}

func (s *servers) compare(caller string, as tokens, list []exchange) {
	transports := map[string]func(diffTarget, context.Context, exchange, string, time.Duration) []string{"gRPC": diffTarget.exchangeGRPC, "HTTP": diffTarget.exchangeHTTP}
	for _, e := range list {
		for transport, run := range transports {
			if transport == "gRPC" && e.method == "" {
				continue
			}
			report := ""
			// On a busy machine a stream can look open when it is only slow.
			for _, patience := range []time.Duration{30 * time.Millisecond, 300 * time.Millisecond, *diffPatience} {
				ctx, cancel := context.WithTimeout(s.t.Context(), time.Minute)
				report = differ(transport+" "+e.name+" "+caller, run(s.etcd, ctx, e, as[0], patience), run(s.holdfast, ctx, e, as[1], patience))
				if cancel(); report == "" {
					break
				}
			}
			if report != "" {
				s.t.Error(report)
			}
		}
	}
}

// openStreams starts a watch and a keepalive stream on both servers. The function that it
// returns repeats their requests, and compares the answers.
func (s *servers) openStreams(as tokens) (compare func(caller string)) {
	requests, calls := map[string]string{watchMethod: watchOwn, keepAliveMethod: ownLease}, map[string][2]grpcCall{}
	for method, body := range requests {
		calls[method] = [2]grpcCall{s.etcd.open(s.t.Context(), method, as[0]), s.holdfast.open(s.t.Context(), method, as[1])}
		for _, c := range calls[method] {
			c.send(body)
			if items, ended := c.next(); ended {
				s.t.Fatal(items)
			}
		}
	}
	return func(caller string) {
		for method, body := range requests {
			var answers [2][]string
			for i, c := range calls[method] {
				c.send(body)
				answers[i], _ = c.next()
				if last := &answers[i][len(answers[i])-1]; strings.HasPrefix(*last, "ends Unavailable") {
					*last = "ends Unavailable" // clients resume, whatever the text
				}
			}
			if report := differ("open "+method+" "+caller, answers[0], answers[1]); report != "" {
				s.t.Error(report)
			}
		}
	}
}

// TestDifferentialExchanges compares what clients see besides the content of responses.
func TestDifferentialExchanges(t *testing.T) {
	t.Run("without authentication", func(t *testing.T) {
		s := startServers(t, 0)
		s.grantLease(tokens{})
		s.compare("without authentication", tokens{}, append(oversized, exchanges...))
	})
	t.Run("with authentication", func(t *testing.T) {
		s, ctx := startServers(t, 3600), t.Context()
		first := s.login("first-password")
		s.grantLease(first)
		s.compare("with a login", first, exchanges)
		s.compare("without a login", tokens{}, exchanges)
		s.compare("with a wrong token", tokens{"wrong.1", "wrong.1"}, exchanges)

		compareOpen := s.openStreams(first)
		must(s.root.UserChangePassword(ctx, "ann", "second-password"))(t)
		s.applyPolicy(3600, "a*", "second-password")
		compareOpen("with a withdrawn password")
		s.compare("with a withdrawn password", first, exchanges)

		second := s.login("second-password")
		compareOpen = s.openStreams(second)
		must(s.root.RoleRevokePermission(ctx, "ann", "a", "b"))(t)
		s.applyPolicy(3600, "z*", "second-password")
		compareOpen("with a withdrawn right")
		s.compare("with a withdrawn right", second, exchanges)
	})
	t.Run("expired login", func(t *testing.T) {
		const ttl = 3
		s := startServers(t, ttl)
		s.grantLease(s.login("first-password"))
		streams, unused := s.login("first-password"), s.login("first-password")
		compareOpen := s.openStreams(streams)
		testwait.Until(t, "the logins to expire", func() bool {
			<-time.After((ttl + 2) * time.Second) // each use extends a login
			return strings.Count(fmt.Sprint(
				s.etcd.exchangeGRPC(t.Context(), exchanges[0], unused[0], time.Minute),
				s.holdfast.exchangeGRPC(t.Context(), exchanges[0], unused[1], time.Minute),
			), "invalid auth token") == 2
		})
		compareOpen("with an expired login")
		s.compare("with an expired login", unused, exchanges)
	})
}
