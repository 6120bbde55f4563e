package cluster_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"holdfast"
	"holdfast/engine/cluster"
	"holdfast/internal/server"
	"holdfast/internal/testkit/faultproxy"
	"holdfast/internal/testkit/lockertest"
	"holdfast/internal/testkit/servertest"
	"holdfast/internal/testkit/testutil"
	"holdfast/internal/testkit/virtual"
)

// The errors are examined with public names only, as by a program outside the module.
func TestCallerTellsUnknownOutcomeFromRefusal(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		service := servertest.Start(t, server.Config{})
		proxy := virtual.Proxy(t, faultproxy.Config{Target: service.Addr()})
		dial := func(addr string) *cluster.Client {
			options := &cluster.Options{TTL: time.Hour, Dialer: virtual.NetDialer(t), Clock: virtual.Clock(t)}
			c := testutil.Must(cluster.Dial(t.Context(), addr, options))(t)
			t.Cleanup(func() { _ = lockertest.Close(c) })
			return c
		}
		put := func(c *cluster.Client, value string, o cluster.PutOptions) error {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			_, err := c.Put(ctx, "a", []byte(value), o)
			return err
		}
		expect := func(what string, err, sentinel error, unknown bool) {
			t.Helper()
			if got := cluster.MayHaveTakenEffect(err); !errors.Is(err, sentinel) || got != unknown {
				t.Errorf("%s: got %v, which may have taken effect: %t; want %v and %t", what, err, got, sentinel, unknown)
			}
		}
		direct := dial(service.Addr())
		proxied := dial(proxy.Addr())

		expect("a success", put(proxied, "first", cluster.PutOptions{}), nil, false)
		expect("a refusal", put(direct, "refused", cluster.PutOptions{IfRevision: new(uint64(0))}), holdfast.ErrConflict, false)

		proxy.Stall(faultproxy.ToClient)
		expect("a lost answer", put(proxied, "unanswered", cluster.PutOptions{}), holdfast.ErrUnavailable, true)
		lock := testutil.Must(direct.Get(t.Context(), "a", cluster.GetOptions{}))(t)
		if string(lock.Value) != "unanswered" {
			t.Errorf("the value is %q after the write whose answer was lost", lock.Value)
		}

		service.Shutdown(t)
		<-time.After(time.Second) // in virtual time; the client notices that its connection has ended
		expect("a request that was never sent", put(direct, "unsent", cluster.PutOptions{}), holdfast.ErrUnavailable, false)
	})
}
