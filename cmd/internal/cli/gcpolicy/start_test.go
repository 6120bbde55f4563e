package gcpolicy

import (
	"os"
	"os/exec"
	"runtime"
	"testing"

	"holdfast/internal/testkit/testwait"
)

// A command that runs for long, such as a gate, would otherwise keep twice the memory.
func TestOnlyTheFirstCollectionIsDelayed(t *testing.T) {
	const child, pace = "HOLDFAST_TEST_CHILD", "/gc/gogc:percent"
	if os.Getenv(child) == "" { // the policy that other tests start never ends
		cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$")
		cmd.Env = append(os.Environ(), child+"=1", "GOGC=")
		if output, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%v\n%s", err, output)
		}
		return
	}
	usual := read(pace)
	runtime.GC() // so that no collection comes before the next check
	if DelayFirstCollection(); read(pace) <= usual {
		t.Errorf("the first collection is at %d%%", read(pace))
	}
	// The pace passes through the usual one in any case, so it must also stay there.
	steady := 0
	testwait.Until(t, "the usual pace", func() bool {
		runtime.GC()
		if steady++; read(pace) != usual {
			steady = 0
		}
		return steady == 3
	})
}
