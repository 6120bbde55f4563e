package server_test

import (
	"context"
	"errors"
	"log/slog"
	"testing"
	"time"

	"holdfast/internal/testkit/testwait"
	"holdfast/internal/testkit/virtual"
	"holdfast/server"
	"holdfast/server/core"
)

// The other tests use the internal node. This one takes a lock through the public one.
func TestPublicNode(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		ctx := t.Context()
		n, err := server.StartNode(ctx, server.NodeConfig{Dir: t.TempDir(), Logger: slog.New(slog.DiscardHandler)})
		if err != nil {
			t.Fatal(err)
		}
		defer n.Stop(context.Background())
		testwait.Until(t, "readiness", func() bool { ready, _ := n.Ready(); return ready })

		opened, err := n.Do(ctx, core.Open{ID: n.NewSessionID(), SecretHash: [32]byte{1}, TTL: time.Hour})
		if err != nil || opened.Status != core.Done {
			t.Fatalf("open: %+v, %v", opened, err)
		}
		renewed := make(chan server.Pulse, 1)
		n.Keepalive(opened.Session, func(p server.Pulse) { renewed <- p })
		if p := <-renewed; p.Err != nil || p.TTL != time.Hour {
			t.Errorf("keepalive: %+v", p)
		}

		before, err := n.Image(ctx, false)
		if err != nil {
			t.Fatal(err)
		}
		watch, err := n.Watch(before.State.Revision())
		if err != nil {
			t.Fatal(err)
		}
		for lane, lock := range []string{"first", "second"} {
			answers := make(chan server.Answer, 2)
			n.Submit(core.Acquire{Session: opened.Session, Request: core.Request{Lane: uint32(lane), N: 1}, Lock: lock}, func(a server.Answer) { answers <- a })
			if a := <-answers; a.Err != nil || a.Result.Status != core.Granted {
				t.Fatalf("acquire: %+v", a)
			}
			if events, _, err := watch.Next(ctx); err != nil || events[0].Lock != lock {
				t.Errorf("events after acquiring %s: %+v, %v", lock, events, err)
			}
		}
		if _, err := n.StateAt(ctx, before.State.Index()); !errors.Is(err, server.ErrPassed) {
			t.Errorf("an earlier state: %v, want ErrPassed", err)
		}
		if view, err := n.Cluster(ctx); err != nil || view.Leader != n.Status().NodeID {
			t.Errorf("cluster: %+v, %v", view, err)
		}

		if err := n.Stop(ctx); err != nil {
			t.Fatal(err)
		}
		<-n.Done()
		if err := n.View(ctx, true, func(server.Reading) {}); !errors.Is(err, server.ErrStopped) || n.Err() != nil {
			t.Errorf("after Stop: View returns %v and Err %v", err, n.Err())
		}
	})
}
