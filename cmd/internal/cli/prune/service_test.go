package prune_test

import (
	"context"
	"io"
	"log"
	"net/http"
	"net/http/httputil"
	"path"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"holdfast/cmd/internal/cli/prune"
	"holdfast/engine/cluster"
	"holdfast/fence"
	"holdfast/internal/testkit/lockertest"
	"holdfast/internal/testkit/servertest"
	"holdfast/internal/testkit/testwait"
	"holdfast/internal/testkit/virtual"
)

func dialVirtual(t *testing.T, addr string) *cluster.Client {
	t.Helper()
	c, err := cluster.Dial(t.Context(), addr, &cluster.Options{TTL: time.Hour, Dialer: virtual.NetDialer(t), Clock: virtual.Clock(t)})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = lockertest.Close(c) })
	return c
}

func isLeader(t *testing.T, m *servertest.Server) bool {
	res, err := virtual.HTTPClient(t).Get("http://" + m.Addr() + "/metrics")
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	page, _ := io.ReadAll(res.Body)
	return strings.Contains(string(page), "\nholdfast_is_leader 1\n")
}

// startBalancer starts a load balancer, which sends each call to the address that route returns for its method.
func startBalancer(t *testing.T, route func(method string) string) (addr string) {
	protocols := new(http.Protocols)
	protocols.SetUnencryptedHTTP2(true)
	transport := virtual.Transport(t)
	transport.Protocols = protocols
	server := &http.Server{Protocols: protocols, Handler: &httputil.ReverseProxy{
		Transport: transport,
		ErrorLog:  log.New(io.Discard, "", 0),
		Rewrite: func(r *httputil.ProxyRequest) {
			r.Out.URL.Scheme, r.Out.URL.Host = "http", route(path.Base(r.In.URL.Path))
		},
	}}
	l := virtual.Listen(t, virtual.AnyPort)
	go func() { _ = server.Serve(l) }() // Close ends it
	t.Cleanup(func() { _ = server.Close() })
	return l.Addr().String()
}

// A member that lags lacks the newest grants. A floor from its list would be above a held token.
// Held reads a lock with many permits twice, and either call may reach such a member.
func TestHeldIgnoresAStaleMember(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		members := servertest.StartCluster(t)
		var leader, stale *servertest.Server
		testwait.Until(t, "a leader", func() bool {
			i := slices.IndexFunc(members, func(m *servertest.Server) bool { return isLeader(t, m) })
			if i >= 0 {
				leader, stale = members[i], members[(i+1)%len(members)]
			}
			return i >= 0
		})
		var want []fence.Token
		hold := func(lock string, limit uint32) {
			g, err := dialVirtual(t, leader.Addr()).Acquire(t.Context(), lock, cluster.AcquireOptions{Limit: limit})
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { _ = g.Release(context.Background()) })
			want = append(want, g.Token())
		}
		for range 100 {
			hold("order/pool", 101)
		}
		stale.Peers.Cut() // it receives no more entries
		defer stale.Peers.Restore()
		hold("order/pool", 101)
		hold("order/1", 0)

		for _, method := range []string{"ListLocks", "GetLock"} {
			var asked atomic.Bool
			client := dialVirtual(t, startBalancer(t, func(called string) string {
				if called == method && !asked.Swap(true) {
					return stale.Addr()
				}
				return leader.Addr()
			}))
			held, err := prune.Cluster{Client: client}.Held(t.Context(), "order/")
			if !asked.Load() {
				t.Errorf("%s did not reach the stale member", method)
			}
			for _, token := range want {
				if err == nil && !slices.Contains(held, token) {
					t.Errorf("%s at a stale member: the list lacks %s", method, token)
				}
			}
		}
	})
}
