package majority

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/redis/go-redis/v9/maintnotifications"

	"holdfast/internal/base/endpoint"
)

// clusterState is what a node knows about the cluster behind its address.
//
// A plain client stays in use until its server redirects a command or fails. The addresses that
// a cluster announces may be unreachable, as behind a proxy or a forwarded port.
type clusterState struct {
	cluster    atomic.Pointer[redis.ClusterClient] // nil until the slots are known
	members    atomic.Pointer[[]string]            // the IDs of the cluster's nodes when it last had several
	useCluster atomic.Bool                         // commands go to cluster
	leaving    atomic.Bool                         // leaveFailedSeed is running
	sharded    atomic.Bool                         // a script may use only one lock
	hidesSlots atomic.Bool                         // the server has refused CLUSTER SLOTS
}

// primaryOf returns the client of the server that has key.
func (n *node) primaryOf(ctx context.Context, key string) (*redis.Client, error) {
	if n.useCluster.Load() {
		return n.cluster.Load().MasterForKey(ctx, key)
	}
	return n.route.Load().client, nil
}

// followRedirect switches to the cluster's client after a redirection.
func (n *node) followRedirect(ctx context.Context) error {
	n.sharded.Store(true)
	if err := n.loadSlots(ctx, n.route.Load().addr.Addr); err != nil {
		return fmt.Errorf("the server runs in cluster mode, and CLUSTER SLOTS failed: %w", err)
	}
	n.useCluster.Store(true)
	return nil
}

// loadSlots creates the client of the cluster that seed belongs to, unless there is one.
func (n *node) loadSlots(ctx context.Context, seed string) error {
	if n.cluster.Load() != nil {
		return nil
	}
	cluster := redis.NewClusterClient(&redis.ClusterOptions{
		Addrs:                  []string{seed},
		NewClient:              func(o *redis.Options) *redis.Client { return n.memberClient(o.Addr) },
		TLSConfig:              n.given.Options().TLSConfig, // selects the nodes' TLS ports
		ContextTimeoutEnabled:  true,
		DisableRoutingPolicies: true,
	})
	_, err := cluster.MasterForKey(ctx, sampleKeys[0])
	if err != nil || !n.cluster.CompareAndSwap(nil, cluster) {
		cluster.Close()
		return err
	}
	context.AfterFunc(n.ctx, func() { cluster.Close() })
	return nil
}

// copyOptions returns a client's settings, including its credentials and OnConnect, for another client.
func copyOptions(client *redis.Client) *redis.Options {
	o := *client.Options()
	o.MinIdleConns = 0
	o.PushNotificationProcessor, o.MaintNotificationsConfig = nil, nil // the first client modifies these
	return &o
}

// memberClient returns a copy of the caller's client for one node of its cluster.
func (n *node) memberClient(addr string) *redis.Client {
	o := copyOptions(n.given)
	o.ContextTimeoutEnabled = true
	o.MaxRetries, o.DialerRetries = -1, 1
	o.Limiter = nil // one shard's failures would stop the requests to all
	// go-redis detects this feature with a data race between a client and its Conn.
	o.MaintNotificationsConfig = &maintnotifications.Config{Mode: maintnotifications.ModeDisabled}
	if addr != n.addr {
		o.Network, o.Addr, o.NodeAddress, o.Dialer = "tcp", addr, addr, n.dialMember
	}
	client := redis.NewClient(o)
	client.AddHook(slotsHook{})
	return client
}

var errNoSlots = errors.New("the node knows no slots, so it is not part of a working cluster")

// slotsHook makes go-redis ask the next node when one has no useful answer to CLUSTER SLOTS.
type slotsHook struct{}

// ProcessHook implements [redis.Hook].
func (slotsHook) ProcessHook(next redis.ProcessHook) redis.ProcessHook {
	return func(ctx context.Context, cmd redis.Cmder) error {
		slots, ok := cmd.(*redis.ClusterSlotsCmd)
		if !ok {
			return next(ctx, cmd)
		}
		// A background reload asks the nodes one at a time, so a frozen primary would delay
		// the news of its own replacement.
		if _, limited := ctx.Deadline(); !limited {
			var cancel context.CancelFunc
			ctx, cancel = context.WithTimeout(ctx, time.Second)
			defer cancel()
		}
		err := next(ctx, cmd)
		if err == nil && len(slots.Val()) == 0 { // a node that was removed keeps running, as an empty cluster
			return errNoSlots
		}
		return err
	}
}

// DialHook implements [redis.Hook].
func (slotsHook) DialHook(next redis.DialHook) redis.DialHook { return next }

// ProcessPipelineHook implements [redis.Hook].
func (slotsHook) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return next
}

// dialMember connects to an address that the cluster announced. If that is an IP address,
// the certificate must be valid for the name that the caller configured.
func (n *node) dialMember(ctx context.Context, network, addr string) (net.Conn, error) {
	given := n.given.Options()
	name, _, _ := net.SplitHostPort(n.addr)
	if host, port, _ := net.SplitHostPort(addr); host == "" { // the node announces only its port
		addr = net.JoinHostPort(name, port)
	}
	config := given.TLSConfig
	if config == nil || config.ServerName != "" || config.InsecureSkipVerify || endpoint.IsName(addr) || !endpoint.IsName(n.addr) {
		return given.Dialer(ctx, network, addr)
	}
	// The dialer may be the caller's own, so it comes first. The default one of go-redis, which
	// cannot be told apart, expects a certificate for the IP address.
	conn, err := endpoint.Address{Endpoint: n.addr, Addr: addr}.Dial(ctx, given.Dialer)
	if _, rejected := errors.AsType[*tls.CertificateVerificationError](err); !rejected {
		return conn, err
	}
	dialer := tls.Dialer{NetDialer: &net.Dialer{Timeout: given.DialTimeout}, Config: config.Clone()}
	dialer.Config.ServerName = name
	return dialer.DialContext(ctx, network, addr)
}

// sampleKeys has a key in each quarter of the slots. They select servers, and are never accessed.
var sampleKeys = []string{"b", "c", "d", "a"}

// shardDelay is how long a shard may take to answer before the next is asked too.
const shardDelay = 50 * time.Millisecond

// onAnyShard returns the first successful result of call on the primaries of a cluster.
func onAnyShard[T any](ctx context.Context, cluster *redis.ClusterClient, call func(context.Context, *redis.Client) (T, error)) (T, error) {
	return endpoint.Race(ctx, len(sampleKeys), shardDelay, func(ctx context.Context, i int) (result T, err error) {
		primary, err := cluster.MasterForKey(ctx, sampleKeys[i])
		if err != nil {
			return result, err
		}
		return call(ctx, primary)
	}, nil)
}

// memberIDs returns the IDs of the nodes that serve slots in the client's cluster.
func memberIDs(ctx context.Context, client *redis.Client) ([]string, error) {
	slots, err := client.ClusterSlots(ctx).Result() //lint:ignore SA1019 go-redis needs this right anyway, and Redis 6 has no other
	var ids []string
	for _, slot := range slots {
		for _, member := range slot.Nodes {
			ids = append(ids, member.ID)
		}
	}
	slices.Sort(ids)
	return slices.Compact(ids), err
}

// leaveFailedSeed switches from the caller's plain client to the cluster's, if the cluster has
// other nodes and can be reached at the addresses that it announces.
func (n *node) leaveFailedSeed(cluster *redis.ClusterClient) {
	known := n.members.Load()
	if known == nil || !n.leaving.CompareAndSwap(false, true) {
		return
	}
	go func() {
		defer n.leaving.Store(false)
		ctx, cancel := context.WithTimeout(n.ctx, time.Second)
		defer cancel()
		ids, _ := onAnyShard(ctx, cluster, memberIDs) // the next failed command tries again
		if slices.ContainsFunc(ids, func(id string) bool { return slices.Contains(*known, id) }) {
			n.useCluster.Store(true)
		}
	}()
}
