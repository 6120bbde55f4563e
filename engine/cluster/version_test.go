package cluster

import (
	"context"
	"errors"
	"net/http"
	"strconv"
	"strings"
	"testing"
	"time"

	"holdfast"
	"holdfast/engine/cluster/internal/fakeserver"
	"holdfast/internal/client/locker"
	"holdfast/internal/server"
	"holdfast/internal/state/core"
	"holdfast/internal/testkit/testutil"
	"holdfast/internal/testkit/testwait"
	"holdfast/internal/testkit/virtual"
	"holdfast/internal/wire"
	"holdfast/internal/wire/holdfastv1"
)

// serverAt returns a server whose status is a function of its age.
func serverAt(t *testing.T, status func(age time.Duration) (version uint32, ready bool)) *fakeserver.Server {
	f := fakeserver.Start(t)
	began := time.Now()
	f.OnStatus = func(context.Context, http.Header) (*holdfastv1.GetStatusResponse, error) {
		version, ready := status(time.Since(began))
		return &holdfastv1.GetStatusResponse{ClusterVersion: version, Ready: ready}, nil
	}
	return f
}

func TestTooOldServerIsRefused(t *testing.T) {
	t.Parallel()
	for name, version := range map[string]uint32{"no version": 0, "just below": wire.LowestVersion - 1} {
		virtual.Run(t, name, func(t *testing.T) {
			f := serverAt(t, func(time.Duration) (uint32, bool) { return version, true })
			c := newClient(t, f.Addr, nil)
			_, plain := c.Acquire(t.Context(), "job", AcquireOptions{})
			_, withKey := c.Acquire(t.Context(), "job", AcquireOptions{OnceFor: "monday"}, locker.ReportsOutcome)
			_, read := c.Get(t.Context(), "job", GetOptions{})
			for _, err := range []error{plain, withKey, read} {
				if !errors.Is(err, holdfast.ErrUnsupported) || !strings.Contains(err.Error(), "upgrade the servers first") {
					t.Errorf("got %v, want a refusal with its remedy", err)
				}
			}
			isRequest := func(_ int, frame *holdfastv1.ClientFrame) bool {
				return frame.GetOpen() != nil || frame.GetAcquire() != nil
			}
			if n := fakeserver.Count(f.Messages(), isRequest); n > 0 {
				t.Errorf("the server got %d requests", n)
			}
			if _, err := c.Status(t.Context()); err != nil {
				t.Errorf("an operator cannot examine it: %v", err)
			}
		})
	}
}

func TestClusterThatIsStillElectingIsAwaited(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		const readyAt = 6 * time.Second
		f := serverAt(t, func(age time.Duration) (uint32, bool) {
			if age < readyAt {
				return 1, false
			}
			return wire.LowestVersion, true
		})
		began := time.Now()
		c := newClient(t, f.Addr, &Options{OpenTimeout: time.Minute})
		g := must[*holdfast.Grant](t)(c.Acquire(t.Context(), "job", AcquireOptions{}))
		if took := time.Since(began); took < readyAt {
			t.Errorf("granted after %v, below the lowest version", took)
		}
		testutil.Check(t, g.Release(t.Context()))
	})
}

// The members of such a cluster do not accept a confirmation on the session's stream.
func TestJobRunsBelowClusterVersion12(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		s := startService(t, func(c *server.Config) { c.Hooks.Supports = core.RenewalVersion - 1 })
		l := newClient(t, s.addr, nil).Locker()
		runs := 0
		for range 2 {
			testutil.Must(l.RunOnceFor(t.Context(), "job", "monday", func(context.Context, *holdfast.Grant) error {
				runs++
				return nil
			}))(t)
		}
		if runs != 1 {
			t.Errorf("the key ran %d times", runs)
		}
	})
}

// A unary confirmation would halve the rate of jobs.
func TestJobsMakeNoUnaryCallOnACurrentCluster(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		const jobs = 20
		s := startService(t)
		c := newClient(t, s.addr, nil)
		testwait.Until(t, "the newest version", func() bool {
			status := testutil.Must(c.ClusterStatus(t.Context(), ClusterStatusOptions{}))(t)
			return status.ClusterVersion == core.NewestVersion()
		})
		before := s.counter("api_calls_total")
		work := func(context.Context, *holdfast.Grant) error { return nil }
		for key := range jobs {
			testutil.Must(c.Locker().RunOnceFor(t.Context(), "job", strconv.Itoa(key), work))(t)
		}
		if calls := s.counter("api_calls_total") - before; calls >= jobs {
			t.Errorf("%d jobs made %v calls", jobs, calls)
		}
	})
}
