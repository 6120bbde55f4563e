//go:build integration

package lab

import (
	"testing"

	"holdfast"
	"holdfast/engine/cluster"
	"holdfast/internal/server"
	"holdfast/internal/testkit/lockertest"
	"holdfast/internal/testkit/servertest"
)

// A new round tells nothing of the honest runs before it: where it begins to listen
// is after all that was answered.
//
// The revision in the service's status can lag behind its responses.
func TestARoundBeginsAfterTheEarlierRuns(t *testing.T) {
	t.Parallel()
	service := servertest.Start(t, server.Config{})
	client, err := cluster.Dial(t.Context(), service.Addr(), nil)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { lockertest.Close(client) })
	locker, err := holdfast.NewFencedLocker(client.Engine(), nil)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { lockertest.Close(locker) })
	for i := range 500 {
		grant, err := locker.Acquire(t.Context(), "another")
		if err != nil {
			t.Fatal(err)
		}
		if err := grant.Release(t.Context()); err != nil {
			t.Fatal(err)
		}
		after, err := present(t.Context(), client)
		if err != nil {
			t.Fatal(err)
		}
		for batch, err := range client.Watch(t.Context(), cluster.WatchOptions{Lock: "another"}) {
			if err != nil {
				t.Fatal(err)
			}
			if batch.Revision > after {
				t.Fatalf("run %d: it listens after revision %d, and the release was answered at %d", i+1, after, batch.Revision)
			}
			break
		}
	}
}
