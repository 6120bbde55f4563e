package gcpolicy

import (
	"runtime"
	"runtime/metrics"
	"testing"

	"holdfast/internal/testkit/testwait"
)

func TestPercentFollowsTheHeap(t *testing.T) {
	current := func() uint64 {
		runtime.GC()
		s := []metrics.Sample{{Name: "/gc/gogc:percent"}}
		metrics.Read(s)
		return s[0].Value.Uint64()
	}
	t.Setenv("GOGC", "100")
	if Start(); loading.Load() {
		t.Error("the policy overrides GOGC")
	}
	t.Setenv("GOGC", "")
	defer Start()() // a faster pace while loading made a restart need more memory than a run
	large := make([]byte, 4*minGrowth)
	testwait.Until(t, "the pace of a large heap", func() bool { return current() <= minPercent })
	runtime.KeepAlive(large)
	testwait.Until(t, "the pace of a small heap", func() bool { return current() == 600 })
}
