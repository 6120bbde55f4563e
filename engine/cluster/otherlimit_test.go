package cluster

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"strings"
	"testing"
	"time"

	"holdfast"
	"holdfast/internal/server"
	"holdfast/internal/state/core"
	"holdfast/internal/testkit/testutil"
	"holdfast/internal/testkit/virtual"
)

// A deployment that changed a limit had all its new calls refused, despite their wait.
func TestAnotherLimit(t *testing.T) {
	t.Parallel()
	const drained = 30 * time.Second
	long, short := holdfast.WaitAtMost(time.Minute), holdfast.WaitAtMost(time.Second)
	for name, c := range map[string]struct {
		option   holdfast.AcquireOption // may be nil
		deadline bool
		inSet    bool
		version  uint32

		want     error
		took     time.Duration
		warnings int
	}{
		"a wait":           {option: long, took: drained, warnings: 1},
		"a deadline":       {deadline: true, took: drained, warnings: 1},
		"a set":            {deadline: true, inSet: true, took: drained, warnings: 1},
		"a wait that ends": {option: short, want: holdfast.ErrBusy, took: time.Second, warnings: 1},
		"a wait of 0":      {option: holdfast.WaitAtMost(0), deadline: true, want: holdfast.ErrLimit},
		"an endless wait":  {want: holdfast.ErrLimit},
		"an endless set":   {inSet: true, want: holdfast.ErrLimit},
		"a candidate":      {option: holdfast.Candidate(), deadline: true, want: holdfast.ErrLimit},
		"an older cluster": {option: long, version: core.LimitsVersion - 1, want: holdfast.ErrLimit, warnings: 1},
	} {
		t.Run(name, func(t *testing.T) {
			virtual.Test(t, func(t *testing.T) {
				s := startService(t, func(config *server.Config) { config.Hooks.Supports = c.version })
				old := testutil.Must(newClient(t, s.addr, nil).Acquire(t.Context(), "pool", AcquireOptions{Limit: 3}))(t)
				defer time.AfterFunc(drained, func() { _ = old.Release(context.Background()) }).Stop()
				var log bytes.Buffer
				logger := slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelWarn}))
				l := newClient(t, s.addr, &Options{Logger: logger}).Locker()
				ctx := t.Context()
				if c.deadline {
					var cancel context.CancelFunc
					ctx, cancel = context.WithTimeout(ctx, time.Minute)
					defer cancel()
				}
				opts := []holdfast.AcquireOption{testutil.Must(AcquireOptions{Limit: 5}.Option())(t)}
				if c.option != nil {
					opts = append(opts, c.option)
				}

				began := time.Now()
				var err error
				if c.inSet {
					_, err = l.AcquireAll(ctx, []holdfast.Want{holdfast.Named("other"), holdfast.Named("pool", opts...)})
				} else {
					_, err = l.Acquire(ctx, "pool", opts...)
				}
				if took := time.Since(began).Round(time.Second); !errors.Is(err, c.want) || took != c.took {
					t.Errorf("got %v after %v, want %v after %v", err, took, c.want, c.took)
				}
				if err != nil && !strings.Contains(err.Error(), "in use with limit 3") {
					t.Errorf("the error does not name the limit in use: %v", err)
				}
				if strings.Count(log.String(), "lock=pool limit=5 limit_in_use=3") != c.warnings {
					t.Errorf("want %d warnings, got:\n%s", c.warnings, &log)
				}
			})
		})
	}
}
