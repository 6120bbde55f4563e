package server

import (
	"fmt"
	"net"
	"os"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"

	"connectrpc.com/connect"

	"holdfast/internal/driver"
	"holdfast/internal/wire"
	pb "holdfast/internal/wire/holdfastv1"
	"holdfast/internal/wire/holdfastv1/holdfastv1connect"
)

// Every scheduled call asked the kernel for its user two or three times.
func TestLocalUserIsLookedUpOnceForAConnection(t *testing.T) {
	t.Parallel()
	var lookups atomic.Int64
	var uid atomic.Value
	w := start(t, func(c *Config) {
		c.peerUID = func(net.Addr, string) string {
			lookups.Add(1)
			return uid.Load().(string)
		}
	})
	declare := func(c holdfastv1connect.RunServiceClient, lock string) *driver.Error {
		m := &pb.EnsureJobRequest{Lock: lock, Schedule: &pb.Schedule{Cron: "@daily", GraceMs: 1000}}
		_, err := c.EnsureJob(t.Context(), connect.NewRequest(m))
		return wire.FromError(err)
	}
	wantDenied := func(e *driver.Error, who string) {
		t.Helper()
		if e == nil || e.Kind != driver.Denied {
			t.Errorf("%s got %v, want a denial", who, e)
		}
	}
	own := holdfastv1connect.NewRunServiceClient(h2c(t), w.url(""))
	uid.Store("")
	wantDenied(declare(own, "unknown"), "an unknown user") // and that is not remembered

	uid.Store(strconv.Itoa(os.Geteuid()))
	lookups.Store(0)
	var calls sync.WaitGroup
	for i := range 50 {
		calls.Go(func() {
			if e := declare(own, fmt.Sprint("job", i)); e != nil {
				t.Error(e)
			}
		})
	}
	calls.Wait()
	if n := lookups.Load(); n != 1 {
		t.Errorf("50 calls on one connection made %d lookups", n)
	}

	uid.Store(strconv.Itoa(os.Geteuid() + 1))
	wantDenied(declare(holdfastv1connect.NewRunServiceClient(h2c(t), w.url("")), "other"), "another user's connection")
}
