//go:build integration

package foreign

import (
	"errors"
	"strings"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/namespace"
	"go.uber.org/zap"
	"google.golang.org/grpc"

	"holdfast"
	"holdfast/engine/etcdlock"
	"holdfast/internal/testkit/drivertest"
	"holdfast/internal/testkit/etcdtest"
	"holdfast/internal/testkit/lockertest"
)

func startEtcd(t *testing.T) *etcdtest.Cluster {
	c, err := etcdtest.StartWithRelays(t.TempDir(), "--bcrypt-cost", "4")
	check(t, err)
	t.Cleanup(c.Stop)
	return c
}

func etcdClient(t testing.TB, endpoints []string) (*clientv3.Client, error) {
	client, err := clientv3.New(clientv3.Config{Endpoints: endpoints, Logger: zap.NewNop(), DialOptions: []grpc.DialOption{grpc.WithNoProxy()}})
	if err == nil {
		t.Cleanup(func() { client.Close() })
	}
	return client, err
}

// enableAuth adds the users root and reader, with the password "secret".
func enableAuth(t *testing.T, c *etcdtest.Cluster) {
	client, err := etcdClient(t, c.Endpoints())
	check(t, err)
	ctx, must := t.Context(), func(_ any, err error) { check(t, err) }
	for _, user := range []string{"root", "reader"} {
		must(client.UserAdd(ctx, user, "secret"))
		must(client.RoleAdd(ctx, user))
		must(client.UserGrantRole(ctx, user, user))
	}
	must(client.RoleGrantPermission(ctx, "reader", "a", "z", clientv3.PermissionType(clientv3.PermRead)))
	must(client.AuthEnable(ctx))
}

func etcdDeployment(c *etcdtest.Cluster, format string) drivertest.Deployment {
	return drivertest.Deployment{
		Addrs: c.Endpoints(), Leader: c.Leader, IsolateFollower: c.Isolate, IsolateLeader: c.Isolate,
		Demote: func(t testing.TB, leader int) {
			c.Kill(leader)
			c.Leader(t)
			c.Restart(t)
		},
		Connectors: connectors(format, func(t testing.TB, endpoints []string, o *holdfast.Options) (*holdfast.EfficiencyLocker, error) {
			client, err := etcdClient(t, endpoints)
			if err != nil {
				return nil, err
			}
			return efficiency(etcdlock.New(client, "holdfast/", o))
		}),
	}
}

func TestEtcdEndpoints(t *testing.T) {
	t.Parallel()
	drivertest.Endpoints(t, etcdDeployment(startEtcd(t), "etcd://%s"))
}

func TestEtcdEndpointsWithPassword(t *testing.T) {
	t.Parallel()
	c := startEtcd(t)
	enableAuth(t, c)
	d := etcdDeployment(c, "etcd://root:secret@%s")
	delete(d.Connectors, "library") // there clientv3.New logs in, before the engine has the client
	d.Demote, d.IsolateLeader = nil, nil
	drivertest.Endpoints(t, d)
}

// A connection that bypassed the client's namespace would see other locks.
func TestEtcdNamespaceSurvivesFailover(t *testing.T) {
	t.Parallel()
	c := startEtcd(t)
	o := &holdfast.Options{TTL: time.Minute, OpenTimeout: time.Minute}
	holder, err := openURL(t, "etcd://"+c.Endpoints()[c.Leader(t)]+"/tenant/holdfast", o)
	check(t, err)
	h, err := holder.Acquire(t.Context(), "a")
	check(t, err)
	defer h.Release(t.Context())
	client, err := etcdClient(t, c.Endpoints())
	check(t, err)
	client.KV, client.Watcher = namespace.NewKV(client.KV, "tenant/"), namespace.NewWatcher(client.Watcher, "tenant/")
	l, err := etcdlock.New(client, "holdfast/", o)
	check(t, err)
	defer lockertest.Close(l)
	c.Isolate(t, (c.Leader(t)+1)%3)
	for range 6 {
		if _, err := l.TryAcquire(t.Context(), "a"); !errors.Is(err, holdfast.ErrBusy) {
			t.Fatalf("got %v, want ErrBusy", err)
		}
	}
}

func TestEtcdMistakes(t *testing.T) {
	t.Parallel()
	c := startEtcd(t)
	hosts := strings.Join(c.Endpoints(), ",")
	check(t, lockOnce(t, "etcd://root:unneeded@"+hosts))
	enableAuth(t, c)
	check(t, lockOnce(t, "etcd://root:secret@"+hosts))
	wantRefusal(t, "etcd://"+hosts, holdfast.ErrDenied, "requires a user")
	wantRefusal(t, "etcd://root:wrong@"+hosts, holdfast.ErrDenied, "password")
	wantRefusal(t, "etcd://reader:secret@"+hosts, holdfast.ErrDenied, "permission denied")
}
