package gcpolicy

import (
	"errors"
	"log/slog"
	"math"
	"os"
	"runtime/debug"

	"github.com/KimMachineGun/automemlimit/memlimit"
)

// programBytes is about what the program's code and the kernel take of a cgroup's memory.
// The Go runtime does not count it.
const programBytes = 32 << 20

// LimitMemory makes the collector keep the process within its cgroup's memory limit for
// as long as the live heap allows. Its threshold is a tenth, or programBytes if that is
// more, below that limit. It does nothing if GOMEMLIMIT is set, even to "off".
func LimitMemory(log *slog.Logger) { limitMemory(log, memlimit.FromCgroup) }

func limitMemory(log *slog.Logger, cgroupLimit func() (uint64, error)) {
	if os.Getenv("GOMEMLIMIT") != "" {
		return
	}
	switch limit, err := cgroupLimit(); {
	case errors.Is(err, memlimit.ErrNoLimit), errors.Is(err, memlimit.ErrNoCgroup), errors.Is(err, memlimit.ErrCgroupsNotSupported):
	case err != nil:
		log.Info("cannot read the cgroup's memory limit; if there is one, set GOMEMLIMIT a little below it", "error", err)
	case limit <= math.MaxInt64:
		soft := int64(limit - min(max(limit/10, programBytes), limit/2))
		debug.SetMemoryLimit(soft)
		log.Info("using the cgroup's memory limit", "cgroup_bytes", limit, "go_limit_bytes", soft)
	}
}
