package systems

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"io"
	"strconv"
	"strings"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	"go.uber.org/zap"

	"holdfast/bench/internal/testbed"
	"holdfast/internal/harness/localcluster"
)

// Etcd runs etcd with default settings.
type Etcd struct{ Binary string }

// Command implements [localcluster.Server].
func (e Etcd) Command(c *localcluster.Cluster, n *localcluster.Node) ([]string, error) {
	members := c.Each(func(n *localcluster.Node) string { return n.Name + "=" + c.URL(n.Peer) })
	argv := []string{
		e.Binary, "--name", n.Name, "--data-dir", n.Dir, "--log-level", "error",
		"--listen-client-urls", c.URL(n.Client), "--advertise-client-urls", c.URL(n.Client),
		"--listen-peer-urls", c.URL(n.PeerListen), "--initial-advertise-peer-urls", c.URL(n.Peer),
		"--initial-cluster", strings.Join(members, ","), "--initial-cluster-state", "new",
	}
	if c.TLS {
		for _, prefix := range []string{"--", "--peer-"} {
			argv = append(argv, prefix+"client-cert-auth", prefix+"trusted-ca-file", c.CA.CertFile(),
				prefix+"cert-file", n.CertFile, prefix+"key-file", n.KeyFile)
		}
		// If HTTP shares a TLS port with gRPC, etcd serves gRPC through net/http,
		// which is slower.
		argv = append(argv, "--listen-client-http-urls", c.URL(n.Etcd))
	}
	return append(argv, n.Flags...), nil
}

// Status implements [localcluster.Server]. It reads the metrics, which need no quorum.
func (Etcd) Status(ctx context.Context, c *localcluster.Cluster, n *localcluster.Node) (*localcluster.Status, error) {
	metrics, err := Fetch(ctx, c, n, "/metrics")
	if err != nil {
		return nil, err
	}
	return etcdStatus(bytes.NewReader(metrics))
}

func etcdStatus(metrics io.Reader) (*localcluster.Status, error) {
	st, found := &localcluster.Status{}, 0
	s := bufio.NewScanner(metrics)
	for s.Scan() {
		name, value, _ := strings.Cut(s.Text(), " ")
		switch name {
		case "etcd_server_is_leader":
			st.Role = Role(value == "1")
		case "etcd_server_has_leader":
			st.Ready = value == "1"
		case "etcd_server_proposals_applied_total":
			applied, err := strconv.ParseFloat(value, 64)
			if err != nil {
				return st, err
			}
			st.AppliedIndex = uint64(applied)
		default:
			continue
		}
		found++
	}
	if err := s.Err(); err != nil {
		return st, err
	}
	if found != 3 {
		return st, errors.New("the response lacks etcd's status metrics")
	}
	return st, nil
}

// DialEtcd connects etcd's Go client to all nodes.
func DialEtcd(_ context.Context, c *testbed.Cluster) (Client, error) {
	return dialEtcd(c, c.Each(clientAddr))
}

// DialEtcdLeader connects etcd's Go client to the leader only, which saves
// forwarding but cannot fail over.
func DialEtcdLeader(ctx context.Context, c *testbed.Cluster) (Client, error) {
	leader, err := c.RecentLeader(ctx)
	if err != nil {
		return nil, err
	}
	return dialEtcd(c, []string{leader.Client})
}

// DialEtcdAPI connects etcd's Go client to all nodes of a [Holdfast] cluster.
func DialEtcdAPI(_ context.Context, c *testbed.Cluster) (Client, error) {
	return dialEtcd(c, c.Each(func(n *localcluster.Node) string { return n.Etcd }))
}

func dialEtcd(c *testbed.Cluster, endpoints []string) (Client, error) {
	// DialTimeout also limits the wait for a lease's first keepalive response.
	client, err := clientv3.New(clientv3.Config{Endpoints: endpoints, DialTimeout: sessionTTL, TLS: c.ClientTLS, Logger: zap.NewNop()})
	if err != nil {
		return nil, err
	}
	return EtcdClient{client}, nil
}

// EtcdClient takes locks with concurrency.Mutex.
type EtcdClient struct{ *clientv3.Client }

// NewSession implements [Client].
func (c EtcdClient) NewSession(ctx context.Context) (Session, error) {
	lease, err := c.Grant(ctx, int64(sessionTTL.Seconds()))
	if err != nil {
		return nil, err
	}
	session, err := concurrency.NewSession(c.Client, concurrency.WithLease(lease.ID))
	if err != nil {
		return nil, err
	}
	return etcdSession{session}, nil
}

// Close implements [Client].
func (c EtcdClient) Close() { _ = c.Client.Close() }

type etcdSession struct{ session *concurrency.Session }

// Acquire implements [Session].
func (s etcdSession) Acquire(ctx context.Context, name string) (Lock, error) {
	m := concurrency.NewMutex(s.session, name)
	return etcdLock{m, s.session}, m.Lock(ctx)
}

// End implements [Session].
func (s etcdSession) End(ctx context.Context) {
	s.session.Orphan()
	_, _ = s.session.Client().Revoke(ctx, s.session.Lease())
}

type etcdLock struct {
	mutex   *concurrency.Mutex
	session *concurrency.Session
}

// Release implements [Lock].
func (l etcdLock) Release(ctx context.Context) error { return l.mutex.Unlock(ctx) }

// Err implements [Renewed].
func (l etcdLock) Err() error { return l.session.Ctx().Err() }
