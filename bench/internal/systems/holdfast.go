package systems

import (
	"context"
	"sync/atomic"

	"connectrpc.com/connect"

	"holdfast"
	"holdfast/bench/internal/testbed"
	"holdfast/engine/cluster"
	"holdfast/internal/client/locker"
	"holdfast/internal/harness/localcluster"
	"holdfast/internal/wire/holdfastv1"
)

// Holdfast runs holdfast serve with default settings.
type Holdfast struct {
	Binary  string
	EtcdAPI bool // serve etcd's API on each node's Etcd address
	// HandoverTime is set in the environment, where older releases ignore it.
	HandoverTime string
}

// Command implements [localcluster.Server].
func (h Holdfast) Command(_ *localcluster.Cluster, n *localcluster.Node) ([]string, error) {
	n.Command = []string{h.Binary, "serve"}
	argv := append(n.ServeArgs(), "--log-level", "warn")
	if h.HandoverTime != "" {
		n.Env = append(n.Env, "HOLDFAST_HANDOVER_TIME="+h.HandoverTime)
	}
	if h.EtcdAPI {
		argv = append(argv, "--etcd-listen", n.Etcd)
	}
	return argv, nil
}

// Status implements [localcluster.Server].
func (Holdfast) Status(ctx context.Context, _ *localcluster.Cluster, n *localcluster.Node) (*localcluster.Status, error) {
	res, err := localcluster.RPC(n).GetStatus(ctx, connect.NewRequest(&holdfastv1.GetStatusRequest{}))
	if err != nil {
		return nil, err
	}
	return res.Msg, nil
}

// DialHoldfast connects the public Go client, with default options, to all nodes.
func DialHoldfast(ctx context.Context, c *testbed.Cluster) (Client, error) {
	return DialHoldfastAs("")(ctx, c)
}

// DialHoldfastAs is [DialHoldfast] with a bearer token.
func DialHoldfastAs(token string) Dialer {
	return func(ctx context.Context, c *testbed.Cluster) (Client, error) {
		client, err := ConnectHoldfast(ctx, c, cluster.Options{AuthToken: token})
		if err != nil {
			return nil, err
		}
		return &holdfastClient{client: client}, nil
	}
}

// ConnectHoldfast returns the Go client itself, connected to all nodes.
func ConnectHoldfast(ctx context.Context, c *testbed.Cluster, o cluster.Options) (*cluster.Client, error) {
	o.TLS = c.ClientTLS
	return cluster.Dial(ctx, c.Endpoints(), &o)
}

type holdfastClient struct {
	client     *cluster.Client
	lockerUsed atomic.Bool
}

// NewSession implements [Client]. The first session is the client's own locker.
// A locker opens its session on the server at the first acquire.
func (c *holdfastClient) NewSession(context.Context) (Session, error) {
	if !c.lockerUsed.Swap(true) {
		return holdfastSession{c.client.Locker()}, nil
	}
	locker, err := holdfast.NewFencedLocker(c.client.Engine(), nil)
	if err != nil {
		return nil, err
	}
	return holdfastSession{locker}, nil
}

// Close implements [Client].
func (c *holdfastClient) Close() { _ = c.client.Close(context.Background()) }

type holdfastSession struct{ locker *holdfast.FencedLocker }

// Acquire implements [Session].
func (s holdfastSession) Acquire(ctx context.Context, name string) (Lock, error) {
	grant, err := s.locker.Acquire(ctx, name)
	return holdfastLock{grant}, err
}

// End implements [Session].
func (s holdfastSession) End(ctx context.Context) { _ = s.locker.Close(locker.FreeingGrants(ctx)) }

type holdfastLock struct{ grant *holdfast.Grant }

// Release implements [Lock].
func (l holdfastLock) Release(ctx context.Context) error { return l.grant.Release(ctx) }

// Err implements [Renewed].
func (l holdfastLock) Err() error { return l.grant.Err() }
