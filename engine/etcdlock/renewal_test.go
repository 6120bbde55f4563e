//go:build integration

package etcdlock

import (
	"context"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"

	"holdfast/internal/driver"
	"holdfast/internal/testkit/etcdtest"
	"holdfast/internal/testkit/testutil"
	"holdfast/internal/testkit/testwait"
)

// sessionAt opens a session that is left to expire, because its member may be unable to end it.
func sessionAt(t *testing.T, endpoints []string, options ...grpc.DialOption) driver.Session {
	t.Helper()
	config := clientv3.Config{Endpoints: endpoints, DialOptions: options, Logger: zap.NewNop()}
	client := testutil.Must(clientv3.New(config))(t)
	t.Cleanup(func() { _ = client.Close() })
	d := testutil.Must(newDriver(client, testPrefix))(t)
	return testutil.Must(d.Open(t.Context(), driver.OpenRequest{TTL: 5 * time.Minute}))(t)
}

func takeLock(t *testing.T, s driver.Session) {
	t.Helper()
	testutil.Must(s.Acquire(t.Context(), driver.AcquireRequest{ID: driver.RequestID{N: 1}, Lock: t.Name()}))(t)
}

func renewWithin(t *testing.T, s driver.Session, limit time.Duration) error {
	ctx, cancel := context.WithTimeout(t.Context(), limit)
	defer cancel()
	_, err := s.Keepalive(ctx)
	return err
}

// A leader that wakes from a stall renews leases until it notices that it has been replaced. Its
// holder then kept a lock that the new leader gave to somebody else.
func TestReplacedLeaderRenewsNothing(t *testing.T) {
	t.Parallel()
	cluster := testutil.Must(etcdtest.StartWithRelays(t.TempDir()))(t)
	t.Cleanup(cluster.Stop)
	old := cluster.Leader(t)
	holder := sessionAt(t, cluster.Endpoints()[old:old+1])
	takeLock(t, holder)
	sessions := map[string]driver.Session{"holder": holder, "bystander": sessionAt(t, cluster.Endpoints()[old:old+1])}
	for _, s := range sessions {
		testwait.Until(t, "a renewal by a healthy leader", func() bool { return renewWithin(t, s, time.Minute) == nil })
	}

	cluster.Cut(t, old)
	testutil.Check(t, cluster.Signal(old, syscall.SIGSTOP))
	majority := dial(t, slices.Delete(cluster.Endpoints(), old, old+1))
	testwait.Until(t, "another leader", func() bool {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, err := majority.Put(ctx, "probe", "")
		return err == nil
	})
	testutil.Check(t, cluster.Signal(old, syscall.SIGCONT))

	for range 8 { // longer than the old leader takes to step down
		for name, s := range sessions {
			if renewWithin(t, s, 200*time.Millisecond) == nil {
				t.Fatalf("the %s counted a renewal by the replaced leader", name)
			}
		}
	}
}

// A hookedStream calls a function between etcd's reply and its delivery.
type hookedStream struct {
	grpc.ClientStream
	hook *atomic.Pointer[func()]
}

func (s hookedStream) RecvMsg(m any) error {
	err := s.ClientStream.RecvMsg(m)
	if _, isRenewal := m.(*etcdserverpb.LeaseKeepAliveResponse); isRenewal && err == nil {
		if hook := s.hook.Load(); hook != nil {
			(*hook)()
		}
	}
	return err
}

// The read may reach the new leader, so its success alone says nothing about the renewal.
func TestRenewalOfAnEarlierTermDoesNotCount(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	var hook atomic.Pointer[func()]
	s := sessionAt(t, w.cluster.Endpoints(), grpc.WithChainStreamInterceptor(func(
		ctx context.Context, desc *grpc.StreamDesc, cc *grpc.ClientConn, method string, open grpc.Streamer,
		opts ...grpc.CallOption,
	) (grpc.ClientStream, error) {
		stream, err := open(ctx, desc, cc, method, opts...)
		return hookedStream{stream, &hook}, err
	}))
	takeLock(t, s)

	// The first reply waits for the election. The copies that go to other members meanwhile never return.
	renewed, elected, over := make(chan struct{}), make(chan struct{}), make(chan struct{})
	var replies atomic.Int32
	hook.Store(new(func() {
		if replies.Add(1) > 1 {
			<-over
			return
		}
		close(renewed)
		<-elected
	}))
	result := make(chan error)
	go func() { result <- renewWithin(t, s, 2*time.Minute) }()
	<-renewed
	w.StopOne(t)
	w.StartAll(t)
	close(elected)
	err := <-result
	close(over)
	if driver.KindOf(err) != driver.Unavailable || !strings.Contains(err.Error(), "changed its leader") {
		t.Errorf("a renewal from before the election: %v", err)
	}
	hook.Store(nil)
	testwait.Until(t, "a renewal by the new leader", func() bool { return renewWithin(t, s, time.Minute) == nil })
}

func TestRenewalCostsOneRead(t *testing.T) {
	t.Parallel()
	var reads atomic.Int32
	s := sessionAt(t, shared.cluster.Endpoints(), onReply(func(*etcdserverpb.TxnResponse) { reads.Add(1) }))
	takeLock(t, s)
	// A slow read is repeated on other members, so not every keepalive shows the number.
	testwait.Until(t, "a keepalive with one read", func() bool {
		reads.Store(0)
		return renewWithin(t, s, time.Minute) == nil && reads.Load() == 1
	})
	testutil.Check(t, s.End(t.Context()))
}
