package holdfast_test

import (
	"errors"
	"strings"
	"testing"
	"time"

	"go.uber.org/goleak"

	"holdfast"
	"holdfast/engine/memlock"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func TestCasebookC35_OptionsAreChecked(t *testing.T) {
	const s = time.Second
	for _, c := range []struct {
		o    holdfast.Options
		want string
	}{
		{holdfast.Options{TTL: s - 1}, "1s ≤ TTL ≤ 24h0m0s must hold"},
		{holdfast.Options{TTL: 10 * s, Margin: 10 * s}, "0 < margin < TTL must hold"},
		{holdfast.Options{TTL: 10 * s, Margin: -s}, "0 < margin < TTL must hold"},
		{holdfast.Options{TTL: 10 * s, KeepaliveInterval: 5 * s, CallTimeout: 4 * s}, "interval + 2 × call timeout ≤ TTL − margin must hold"},
		{holdfast.Options{OpenTimeout: -1}, "must be above 0"},
		{holdfast.Options{Label: strings.Repeat("x", 257)}, "at most 256"},
		{holdfast.Options{Host: strings.Repeat("x", 257)}, "at most 256"},
	} {
		_, err := memlock.New(nil).Locker(&c.o)
		if !errors.Is(err, holdfast.ErrInvalid) || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%+v: %v, want ErrInvalid with %q", c.o, err, c.want)
		}
	}
	if _, err := holdfast.NewFencedLocker(nil, nil); !errors.Is(err, holdfast.ErrInvalid) {
		t.Errorf("no driver: %v", err)
	}
	if err := holdfast.CheckGrace(nil, 5*s); err != nil {
		t.Errorf("default grace on defaults: %v", err)
	}
	if err := holdfast.CheckGrace(&holdfast.Options{KeepaliveInterval: 3 * s}, 5*s); !errors.Is(err, holdfast.ErrInvalid) || !strings.Contains(err.Error(), "margin + grace + 3 × interval ≤ TTL") {
		t.Errorf("grace without room: %v", err)
	}
	o, grace, err := holdfast.RunTiming(2*s, 0)
	if err != nil || holdfast.CheckGrace(&o, grace) != nil {
		t.Errorf("RunTiming(2s, 0) = %+v, %v, %v", o, grace, err)
	}
	if _, _, err := holdfast.RunTiming(2*s, s+1); !errors.Is(err, holdfast.ErrInvalid) {
		t.Errorf("grace above TTL/2: %v", err)
	}
}
