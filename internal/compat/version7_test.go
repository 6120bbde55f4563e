//go:build integration

package compat

import (
	"context"
	"crypto/sha256"
	"fmt"
	"net/http"
	"strings"
	"syscall"
	"testing"
	"time"

	connectrpc "connectrpc.com/connect"

	"holdfast/driver"
	"holdfast/engine/cluster"
	"holdfast/internal/harness/localcluster"
	"holdfast/internal/testkit/testbin"
	"holdfast/internal/testkit/testwait"
	"holdfast/wire"
	pb "holdfast/wire/holdfastv1"
	rpc "holdfast/wire/holdfastv1/holdfastv1connect"
)

// A jobCaller sends the requests of cluster version 7 to one member, without the checks
// that a client library makes.
type jobCaller struct {
	t       *testing.T
	locks   rpc.LockServiceClient
	jobs    rpc.JobServiceClient
	session *pb.SessionRef
}

// settle repeats an idempotent call while the member is between leaders.
func settle[Req, Res any](t *testing.T, call func(context.Context, *connectrpc.Request[Req]) (*connectrpc.Response[Res], error), m *Req) (res *Res, e *driver.Error) {
	testwait.Until(t, "an answer", func() bool {
		r, err := call(t.Context(), connectrpc.NewRequest(m))
		if e = wire.FromError(err); e == nil {
			res = r.Msg
		}
		return e == nil || e.Kind != driver.Unavailable
	})
	return res, e
}

func newJobCaller(t *testing.T, addr, secret string) *jobCaller {
	c := &jobCaller{t: t, locks: rpc.NewLockServiceClient(http.DefaultClient, "http://"+addr), jobs: rpc.NewJobServiceClient(http.DefaultClient, "http://"+addr)}
	secret = fmt.Sprintf("%x", sha256.Sum256([]byte(secret)))
	opened, e := settle(t, c.locks.OpenSession, &pb.OpenSessionRequest{Secret: secret, TtlMs: wire.Millis(time.Hour)})
	if e != nil {
		t.Fatal(e)
	}
	c.session = &pb.SessionRef{Id: opened.SessionId, Secret: secret}
	return c
}

func (c *jobCaller) version() uint32 {
	return must(c.locks.GetStatus(c.t.Context(), connectrpc.NewRequest(&pb.GetStatusRequest{})))(c.t).Msg.ClusterVersion
}

// run asks for the key "mon", and releases the grant if it gets one.
func (c *jobCaller) run() (*pb.Grant, *driver.Error) {
	res, e := settle(c.t, c.locks.Acquire, &pb.AcquireRequest{Session: c.session, Request: &pb.RequestID{N: 1}, Lock: "job", OnceFor: new("mon")})
	if e == nil {
		_, e = settle(c.t, c.locks.Release, &pb.ReleaseRequest{Session: c.session, Grant: res.Grant.Number})
	}
	return res.GetGrant(), e
}

func (c *jobCaller) extend() *driver.Error {
	_, e := settle(c.t, c.jobs.ExtendSession, &pb.ExtendSessionRequest{Session: c.session, TtlMs: wire.Millis(2 * time.Hour)})
	return e
}

// wantNoJobs checks a member of a cluster that is partly upgraded. The key is ignored
// only if the request meets no upgraded member, which the status and the grant then show.
func (c *jobCaller) wantNoJobs(meetsUpgraded bool) {
	g, e := c.run()
	switch {
	case c.version() >= wire.JobsVersion:
		c.t.Errorf("a mixed cluster reports version %d", c.version())
	case meetsUpgraded && (e == nil || e.Kind != driver.Unsupported || !strings.Contains(e.Error(), "needs version 7")):
		c.t.Errorf("an upgraded member answers %v, %v", g, e)
	case g.GetOnceFor() != "":
		c.t.Errorf("a released leader claims to have honoured the key: %v", g)
	}
	if e := c.extend(); e == nil || e.Kind != driver.Unsupported {
		c.t.Errorf("an extension in a mixed cluster: %v", e)
	}
}

// TestUpgradeToJobs calls every member under every leader in each mix of releases.
func TestUpgradeToJobs(t *testing.T) {
	released, current := withClients.binary(t), testbin.Holdfast(t)
	c := startMembers(t, released, false)
	operator := must(cluster.Dial(t.Context(), c.Endpoints(), &cluster.Options{OpenTimeout: time.Minute}))(t)
	t.Cleanup(func() { _ = operator.Close(context.Background()) })
	addrs := strings.Split(c.Endpoints(), ",")
	upgrade := func(m *localcluster.Node) {
		check(t, m.StopWith(syscall.SIGTERM))
		m.Command[0] = current
		check(t, m.Start())
	}
	for step, m := range c.Nodes[:2] {
		upgrade(m)
		for i, leader := range c.Nodes {
			check(t, m.Await("a leadership transfer", func() bool {
				_, err := operator.TransferLeadership(t.Context(), leader.Name, 0, "test")
				return err == nil
			}))
			for j, addr := range addrs {
				newJobCaller(t, addr, fmt.Sprint(step, i, addr)).wantNoJobs(i <= step || j <= step)
			}
		}
	}
	upgrade(c.Nodes[2])
	for i, addr := range addrs {
		caller := newJobCaller(t, addr, addr)
		testwait.Until(t, "cluster version 7", func() bool { return caller.version() >= wire.JobsVersion })
		g, e := caller.run()
		if first := i == 0; first && g.GetOnceFor() != "mon" || !first && (e == nil || wire.RemoteOf(e).Info.GetRun().GetOutcome() != wire.RunSucceeded) {
			t.Errorf("member %d of the upgraded cluster answers %v, %v", i, g, e)
		}
		if e := caller.extend(); e != nil {
			t.Error(e)
		}
	}
	run(t, nil, current, "cluster", "status", "--hash", "--server", c.Endpoints())
	run(t, nil, released, "run", "job", "--server", c.Endpoints(), "--", "true")
	run(t, nil, released, "lock", "get", "job", "--server", c.Endpoints())
}
