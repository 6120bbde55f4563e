package gcpolicy

import (
	"log/slog"
	"math"
	"os"
	"runtime/debug"
	"testing"

	"github.com/KimMachineGun/automemlimit/memlimit"
)

func TestMemoryLimitFollowsTheCgroup(t *testing.T) {
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(-1))
	for _, c := range []struct {
		env    string
		cgroup uint64
		err    error
		want   int64
	}{
		{"", 1000 << 20, nil, 900 << 20},
		{"", 128 << 20, nil, 96 << 20},
		{"", 40 << 20, nil, 20 << 20},
		{"off", 1000 << 20, nil, math.MaxInt64},
		{"", 0, memlimit.ErrNoLimit, math.MaxInt64},
		{"", 0, os.ErrPermission, math.MaxInt64},
	} {
		t.Setenv("GOMEMLIMIT", c.env)
		debug.SetMemoryLimit(math.MaxInt64)
		limitMemory(slog.New(slog.DiscardHandler), func() (uint64, error) { return c.cgroup, c.err })
		if got := debug.SetMemoryLimit(math.MaxInt64); got != c.want {
			t.Errorf("%+v: the limit is %d", c, got)
		}
	}
}
