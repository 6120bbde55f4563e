package cluster

import (
	"context"
	"strings"
	"testing"
	"time"

	"holdfast/internal/testkit/servertest"
	"holdfast/internal/testkit/virtual"
)

// Each leader redirected the client just after it had followed a redirect there, so that
// it ended up distrusting every member's address.
func TestOperatorFollowsQuickTransfers(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		var addrs []string
		for _, s := range servertest.StartCluster(t) {
			addrs = append(addrs, s.Addr())
		}
		c, err := Dial(t.Context(), strings.Join(addrs, ","), &Options{Dialer: virtual.NetDialer(t), Clock: virtual.Clock(t)})
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close(t.Context())
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		for done := 0; done < 20; {
			if _, err := c.TransferLeadership(ctx, "", 0, "test"); err == nil {
				done++
				continue
			}
			select {
			case <-time.After(20 * time.Millisecond):
			case <-ctx.Done():
				t.Fatalf("only %d transfers succeeded", done)
			}
		}
	})
}
