package firstgc

import (
	"os"
	"os/exec"
	"runtime"
	"runtime/metrics"
	"testing"

	"holdfast/internal/testkit/testwait"
)

func pace() uint64 {
	sample := []metrics.Sample{{Name: "/gc/gogc:percent"}}
	metrics.Read(sample)
	return sample[0].Value.Uint64()
}

// A command that runs for long, such as a gate, would otherwise keep twice the memory.
func TestOnlyTheFirstCollectionIsDelayed(t *testing.T) {
	const child, usual = "HOLDFAST_TEST_CHILD", 100
	if os.Getenv(child) == "" { // the tests' environment may set GOGC
		cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$")
		cmd.Env = append(os.Environ(), child+"=1", "GOGC=")
		if output, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%v\n%s", err, output)
		}
		return
	}
	if pace() <= usual {
		t.Errorf("the first collection is at %d%%", pace())
	}
	// The pace passes through the usual one in any case, so it must also stay there.
	steady := 0
	testwait.Until(t, "the usual pace", func() bool {
		runtime.GC()
		if steady++; pace() != usual {
			steady = 0
		}
		return steady == 3
	})
}
