package handover_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"connectrpc.com/connect"
	"github.com/prometheus/client_golang/prometheus"

	"holdfast"
	"holdfast/engine/cluster"
	"holdfast/internal/base/sleep"
	"holdfast/internal/server"
	"holdfast/internal/testkit/lockertest"
	"holdfast/internal/testkit/servertest"
	"holdfast/internal/testkit/testutil"
	"holdfast/internal/testkit/testwait"
	"holdfast/internal/testkit/virtual"
	pb "holdfast/internal/wire/holdfastv1"
	rpc "holdfast/internal/wire/holdfastv1/holdfastv1connect"
)

// A fleet is a cluster whose leader has Go clients that hold a lock each. Further streams without
// sessions make it a large fleet at little cost.
type fleet struct {
	t       *testing.T
	leader  *servertest.Server
	others  []*servertest.Server
	holders []*holder
	// These share a connection to the leader.
	http *http.Client
	rpc  rpc.LockServiceClient
}

type holder struct {
	name   string
	client *cluster.Client
	grant  *holdfast.Grant
	moved  atomic.Bool // it has connected to another member
}

func startFleet(t *testing.T, handoverTime time.Duration, holders, streams int) *fleet {
	members := servertest.StartCluster(t, func(c *server.Config) {
		c.HandoverTime, c.Registry = handoverTime, prometheus.NewRegistry()
	})
	f := &fleet{t: t, leader: leaderOf(t, members)}
	f.others = slices.DeleteFunc(members, func(s *servertest.Server) bool { return s == f.leader })
	f.http = http2Client(t)
	f.rpc = rpc.NewLockServiceClient(f.http, "http://"+f.leader.Addr())
	for i := range holders {
		h := &holder{name: fmt.Sprint("lock/", i)}
		h.client = f.dial(func(addr string) bool {
			if addr != f.leader.Config.Listen {
				h.moved.Store(true)
			}
			return true
		}, f.leader)
		h.grant = testutil.Must(h.client.Locker().Acquire(t.Context(), h.name))(t)
		f.holders = append(f.holders, h)
	}
	for range streams - holders {
		testutil.Check(t, f.openStream(nil))
	}
	return f
}

func http2Client(t *testing.T) *http.Client {
	transport := virtual.Transport(t)
	transport.Protocols = new(http.Protocols)
	transport.Protocols.SetUnencryptedHTTP2(true)
	return &http.Client{Transport: transport}
}

func statusRequest() *connect.Request[pb.GetStatusRequest] {
	return connect.NewRequest(&pb.GetStatusRequest{})
}

func leaderOf(t *testing.T, members []*servertest.Server) (leader *servertest.Server) {
	testwait.Until(t, "a leader", func() bool {
		for _, leader = range members {
			res, err := rpc.NewLockServiceClient(http2Client(t), "http://"+leader.Addr()).GetStatus(t.Context(), statusRequest())
			if err == nil && res.Msg.GetRole() == "leader" && res.Msg.GetReady() {
				return true
			}
		}
		return false
	})
	return leader
}

func anyAddress(string) bool { return true }

// dial returns a client that asks before each new connection whether it can reach the address.
func (f *fleet) dial(reaches func(addr string) bool, members ...*servertest.Server) *cluster.Client {
	var addrs []string
	for _, s := range members {
		addrs = append(addrs, s.Addr())
	}
	client := testutil.Must(cluster.Dial(f.t.Context(), strings.Join(addrs, ","), &cluster.Options{
		Clock: virtual.Clock(f.t),
		Dialer: func(ctx context.Context, _, addr string) (net.Conn, error) {
			if !reaches(addr) {
				return nil, errors.New("no route to host")
			}
			return virtual.Dialer(f.t)(ctx, addr)
		},
	}))(f.t)
	f.t.Cleanup(func() {
		_ = lockertest.Close(client) // the cluster may have no quorum
	})
	return client
}

// newcomer returns a client that does not know the first leader.
func (f *fleet) newcomer() *cluster.Client { return f.dial(anyAddress, f.others...) }

// openStream opens a stream to the first leader, which lasts until the test ends.
func (f *fleet) openStream(header http.Header) error {
	stream := f.rpc.Session(f.t.Context())
	for name, values := range header {
		stream.RequestHeader()[name] = values
	}
	f.t.Cleanup(func() { _, _ = stream.CloseRequest(), stream.CloseResponse() })
	probe := &pb.ClientFrame{Id: 1, Body: &pb.ClientFrame_KeepAlives{KeepAlives: &pb.KeepAlivesRequest{}}}
	_ = stream.Send(&pb.SessionRequest{Frames: []*pb.ClientFrame{probe}}) // Receive has the error
	_, err := stream.Receive()
	return err
}

// stop begins to stop the first leader. The result waits for the end, and tells how long it took.
func (f *fleet) stop(ctx context.Context) (wait func() time.Duration) {
	began, took := time.Now(), make(chan time.Duration, 1)
	go func() {
		if err := f.leader.Stop(ctx); err != nil {
			f.t.Errorf("stop: %v", err)
		}
		took <- time.Since(began)
	}()
	return func() time.Duration { return <-took }
}

// streams returns the number of streams that the first leader has.
func (f *fleet) streams() int {
	for _, family := range testutil.Must(f.leader.Config.Registry.Gather())(f.t) {
		if family.GetName() == "holdfast_streams" {
			return int(family.GetMetric()[0].GetGauge().GetValue())
		}
	}
	return 0
}

// unmoved returns the holders whose keepalives can only be going through the first leader.
func (f *fleet) unmoved() []*holder {
	return slices.DeleteFunc(slices.Clone(f.holders), func(h *holder) bool { return h.moved.Load() })
}

// watchLeases lets time pass, and fails the test if the rest of a lease falls below least.
func (f *fleet) watchLeases(d, least time.Duration) {
	f.t.Helper()
	for end := time.Now().Add(d); time.Now().Before(end); sleep.For(f.t.Context(), 100*time.Millisecond) {
		for _, h := range f.holders {
			if left := h.grant.Deadline(); left < least {
				f.t.Fatalf("%s has %v of its lease left (%v)", h.name, left, h.grant.Err())
			}
		}
	}
}

// stallRelays stops the calls between members, but not Raft's messages.
func (f *fleet) stallRelays() {
	for _, s := range f.others {
		s.Peers.StallIf(func(greeting []byte) bool { return bytes.Contains(greeting, []byte(`"relay"`)) })
	}
}

func (f *fleet) restoreLinks() {
	for _, s := range f.others {
		s.Peers.Restore()
	}
}
