package main

import (
	"context"
	"fmt"
	"io"
	"sync/atomic"
	"time"

	"go.etcd.io/etcd/client/v3/concurrency"
)

// reportLate prints "late" each time that the rest of a lease falls to grace. At that point
// "holdfast run" would stop its command. It returns when ctx ends.
func reportLate(ctx context.Context, out io.Writer, grace time.Duration, left func() time.Duration) {
	for wasLate := false; ; {
		spare := left() - grace
		late := spare <= 0
		if late && !wasLate {
			fmt.Fprintln(out, "late")
		}
		wasLate = late
		if late {
			spare = time.Second
		}
		select {
		case <-time.After(spare):
		case <-ctx.Done():
			return
		}
	}
}

// followEtcdLease returns a function that tells the rest of a session's lease, less the margin that
// Holdfast's clients keep. It counts from the latest response, because etcd's client does not say
// when it sent the request. That favours etcd.
func followEtcdLease(session *concurrency.Session, ttl time.Duration) (left func() time.Duration, _ error) {
	// The client shares one series of keepalives between all callers for a lease.
	responses, err := session.Client().KeepAlive(session.Ctx(), session.Lease())
	if err != nil {
		return nil, err
	}
	began := time.Now()
	var renewed atomic.Int64 // since began
	go func() {
		for range responses {
			renewed.Store(int64(time.Since(began)))
		}
	}()
	return func() time.Duration { return time.Duration(renewed.Load()) + ttl - ttl/10 - time.Since(began) }, nil
}
