package cluster

import (
	"bytes"
	"log/slog"
	"path/filepath"
	"testing"
	"time"

	"holdfast"
	"holdfast/internal/server"
	"holdfast/internal/server/backup"
	"holdfast/internal/testkit/faultproxy"
	"holdfast/internal/testkit/lockertest"
	"holdfast/internal/testkit/servertest"
	"holdfast/internal/testkit/testutil"
	"holdfast/internal/testkit/virtual"
)

// restoreAt starts a service at addr from a backup of the service of c.
func restoreAt(t *testing.T, c *Client, addr string) {
	var file bytes.Buffer
	testutil.Check(t, c.Backup(t.Context(), &file, BackupOptions{}))
	dir := filepath.Join(virtual.Dir(t), "restored")
	_, _, err := backup.Restore(&file, backup.Options{Dir: dir, Today: time.Now(), Logger: slog.New(slog.DiscardHandler)})
	testutil.Check(t, err)
	servertest.Start(t, server.Config{Dir: dir, Listen: addr})
}

func wantLossBetween(t *testing.T, g *holdfast.Grant, earliest, latest time.Duration) {
	t.Helper()
	began := time.Now()
	<-g.Context().Done()
	if took := time.Since(began); took < earliest || took > latest {
		t.Errorf("%v after %v, want it after %v to %v", g.Err(), took, earliest, latest)
	}
}

// A holder waited a whole TTL for its own service, while the restored one granted its lock again.
func TestHolderYieldsToARestoredService(t *testing.T) {
	t.Parallel()
	const ttl = 5 * time.Minute
	for _, fault := range []string{"stopped", "silent"} {
		virtual.Run(t, fault, func(t *testing.T) {
			own, spare := startService(t), virtual.Addr(t)
			proxy := virtual.Proxy(t, faultproxy.Config{Target: own.addr})
			c := newClient(t, proxy.Addr()+","+spare, &Options{TTL: ttl})
			g := must[*holdfast.Grant](t)(c.Acquire(t.Context(), "job", AcquireOptions{}))
			restoreAt(t, c, spare)
			latest := 10 * time.Second
			if fault == "silent" {
				proxy.Cut()
				latest += ttl / 6
			}
			own.stop()
			wantLossBetween(t, g, 2*time.Second, latest)
			acquireAndRelease(t, c, "job")
			testutil.Check(t, lockertest.Close(c))
		})
	}
}

func TestRestoredCopyCostsNoLock(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		members, spare := servertest.StartCluster(t), virtual.Addr(t)
		var pulse pulses
		c := newClient(t, spare+","+endpoints(members), &Options{TTL: 5 * time.Minute, KeepaliveInterval: time.Second, OnPulse: pulse.on})
		g := must[*holdfast.Grant](t)(c.Acquire(t.Context(), "job", AcquireOptions{}))
		restoreAt(t, c, spare)
		// A member that answers keeps the client, even without a quorum.
		for _, down := range [][]*servertest.Server{members[:1], members[1:]} {
			for _, m := range down {
				m.Shutdown(t)
			}
			<-time.After(15 * time.Second)
			for _, m := range down {
				m.Restart(t)
			}
			testutil.Check(t, g.Err())
			pulse.next(t, 2)
		}
		testutil.Check(t, g.Release(t.Context()))
	})
}

func TestUnrelatedServiceIsAdoptedOnlyAfterTheLease(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		own, other := startService(t), startService(t)
		a, b := virtual.Proxy(t, faultproxy.Config{Target: own.addr}), virtual.Proxy(t, faultproxy.Config{Target: own.addr})
		c := newClient(t, a.Addr()+","+b.Addr(), &Options{TTL: time.Minute})
		g := must[*holdfast.Grant](t)(c.Acquire(t.Context(), "job", AcquireOptions{}))
		a.Retarget(other.addr)
		b.Retarget(other.addr)
		// Stopping takes time. Read the deadline first, because that of a lost grant is zero.
		deadline := time.Now().Add(g.Deadline())
		own.stop()
		wantLossBetween(t, g, time.Until(deadline), time.Minute)
		<-time.After(10 * time.Second)
		acquireAndRelease(t, c, "job")
	})
}
