package etcdrpc_test

import (
	"context"
	"fmt"
	"log/slog"
	"sync"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc/status"

	"holdfast/driver/drivertest"
	"holdfast/internal/harness/port"
	"holdfast/internal/testkit/testwait"
	"holdfast/server"
	"holdfast/server/peer"
)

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

func wantStatus(t *testing.T, got, want error) {
	t.Helper()
	if g, w := status.Convert(got), status.Convert(want); g.Code() != w.Code() || g.Message() != w.Message() {
		t.Errorf("got %v, want %v", got, want)
	}
}

// member is a server and an etcd client of it.
type member struct {
	*clientv3.Client
	server *server.Server
	peers  *drivertest.Proxy // in front of its peer port
	config server.Config     // of a cluster member
}

func config(t *testing.T) server.Config {
	return server.Config{Dir: t.TempDir(), Listen: "127.0.0.1:0", EtcdListen: "127.0.0.1:0", Logger: slog.New(slog.DiscardHandler)}
}

func connect(t *testing.T, s *server.Server) *member {
	t.Cleanup(func() { check(t, s.Stop(context.Background())) })
	client := must(clientv3.New(clientv3.Config{Endpoints: []string{s.EtcdAddr()}, Logger: zap.NewNop()}))(t)
	t.Cleanup(func() { _ = client.Close() })
	return &member{Client: client, server: s}
}

func start(t *testing.T) *member { return connect(t, must(server.Start(t.Context(), config(t)))(t)) }

// startCluster returns three members, the leader first.
func startCluster(t *testing.T) []*member {
	var founders [3]peer.Founder
	var configs [3]server.Config
	var proxies [3]*drivertest.Proxy
	for i := range configs {
		configs[i] = config(t)
		configs[i].Cluster = server.ClusterConfig{Name: fmt.Sprint("m", i), PeerListen: port.For(t), Founders: founders[:]}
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
		members[i] = connect(t, must(servers[i], errs[i])(t))
		members[i].peers, members[i].config = proxies[i], configs[i]
		testwait.Until(t, "a read", func() bool { return errOf(members[i].Get(ctx, "k")) == nil })
	}
	testwait.Until(t, "a leader", func() bool {
		members = append(members[1:], members[0])
		st := must(members[0].Status(ctx, members[0].server.EtcdAddr()))(t)
		return st.Leader == st.Header.MemberId
	})
	return members
}

func (m *member) lease(t *testing.T) int64 { return int64(must(m.Grant(t.Context(), 3600))(t).ID) }

func (m *member) revision(t *testing.T) int64 {
	return must(m.Get(t.Context(), "k"))(t).Header.Revision
}

func (m *member) awaitKeys(t *testing.T, prefix string, n int64) {
	t.Helper()
	testwait.Until(t, "keys under "+prefix, func() bool { return must(m.Get(t.Context(), prefix, clientv3.WithPrefix()))(t).Count == n })
}
