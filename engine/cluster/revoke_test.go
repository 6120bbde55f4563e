package cluster

import (
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"

	"holdfast"
	"holdfast/internal/harness/proc"
	"holdfast/internal/testkit/virtual"
)

// The holder releases before its next keepalive could tell it of the revocation.
func TestReleaseOfARevokedGrantIsLogged(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		var log proc.Buffer
		addr, ctx := startService(t).addr, t.Context()
		c := newClient(t, addr, &Options{Logger: slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelWarn}))})
		operator := newClient(t, addr, nil)
		g := must[*holdfast.Grant](t)(c.Acquire(ctx, "invoices", AcquireOptions{}))
		must[*Revoked](t)(operator.Revoke(ctx, "invoices", holders(t, operator, "invoices")[0].Grant, RevokeOptions{Now: true}))
		_ = g.Release(ctx) // the log is the subject
		synctest.Wait()
		if text := log.String(); !strings.Contains(text, "revoked") || !strings.Contains(text, "invoices") {
			t.Errorf("the log is %q", text)
		}
	})
}
