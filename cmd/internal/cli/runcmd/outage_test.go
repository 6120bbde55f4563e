package runcmd

import (
	"context"
	"errors"
	"testing"
	"time"

	"holdfast/cmd/internal/cli/exit"
	"holdfast/cmd/internal/cli/gateopen"
	"holdfast/fence"
	"holdfast/internal/base/pgsetup"
)

func TestWaitForAPromotion(t *testing.T) {
	const s = time.Second
	for name, c := range map[string]struct {
		flags          string
		promoted, ends time.Duration
		code           int
		says           string
	}{
		"promoted":           {"--wait=1h", 59 * s, 59 * s, exit.OK, "at most a minute"},
		"scheduled":          {nightly, 3 * s, 3 * s, exit.OK, "until the next occurrence"},
		"never promoted":     {"--wait=1h", time.Hour, 60 * s, exit.Usage, "standby"},
		"a short wait":       {"--wait=10s", time.Hour, 10 * s, exit.Usage, "standby"},
		"no limit":           {"", time.Hour, 0, exit.Usage, "standby"},
		"scheduled, no wait": {nightly + "--no-wait", time.Hour, 0, exit.Usage, "standby"},
	} {
		inWorld(t, name, func(w *world) {
			w.connectErr = func() error {
				if w.elapsed() < c.promoted {
					return exit.WithCode(exit.Usage, pgsetup.ErrStandby)
				}
				return nil
			}
			w.run(c.flags, c.code, c.says)
			if w.elapsed() != c.ends {
				w.Errorf("ended after %v, want %v", w.elapsed(), c.ends)
			}
		})
	}
}

type gateFunc func() error

func (g gateFunc) Arm(context.Context, fence.Token) error { return g() }

func (gateFunc) Show(context.Context) (fence.State, error) { return fence.State{}, nil }

func (gateFunc) Move(context.Context, fence.Move) error { return nil }

func TestWaitForTheDatabaseOfAGate(t *testing.T) {
	const s, m = time.Second, time.Minute
	away := &gateopen.Outage{Err: errors.New("away")}
	standby := &gateopen.Outage{Err: errors.New("standby"), IsStandby: true}
	for name, c := range map[string]struct {
		flags       string
		err         error
		lasts, ends time.Duration
		code        int
	}{
		"a restart":        {"--wait=1h", away, 10 * m, 10 * m, exit.OK},
		"a scheduled job":  {nightly, away, 10 * m, 10 * m, exit.OK},
		"a longer outage":  {"--wait=2m", away, time.Hour, 2 * m, exit.Failure},
		"a promotion":      {"--wait=1h", standby, 50 * s, 50 * s, exit.OK},
		"no promotion":     {"--wait=1h", standby, time.Hour, m, exit.Failure},
		"no limit":         {"", away, time.Hour, 0, exit.Failure},
		"no wait":          {"--no-wait", away, time.Hour, 0, exit.Failure},
		"no outage at all": {"--wait=1h", errors.New("denied"), time.Hour, 0, exit.Failure},
	} {
		inWorld(t, name, func(w *world) {
			attempts := 0
			w.gates = []gateopen.Named{{Gate: gateFunc(func() error {
				attempts++
				if w.elapsed() < c.lasts {
					return c.err
				}
				return nil
			})}}
			w.run(c.flags, c.code, c.err.Error())
			if late := (w.elapsed() - c.ends).Round(s); late < 0 || late > outagePause || c.ends == 0 && attempts != 1 || attempts > 300 {
				w.Errorf("ended after %v and %d attempts, want %v", w.elapsed(), attempts, c.ends)
			}
		})
	}
}

// A failover can show a standby, then no server for a long time, and then a standby again.
func TestEachStandbyGetsItsOwnMinute(t *testing.T) {
	inWorld(t, "two standbys", func(w *world) {
		const returns, promoted = 5 * time.Minute, 5*time.Minute + 50*time.Second
		w.gates = []gateopen.Named{{Gate: gateFunc(func() error {
			now := w.elapsed()
			if now >= promoted {
				return nil
			}
			return &gateopen.Outage{Err: errors.New("away"), IsStandby: now < 10*time.Second || now >= returns}
		})}}
		w.run("--wait=1h", exit.OK, "still trying")
	})
}
