//go:build !portable

package supervise

import (
	"testing"

	"golang.org/x/sys/unix"

	"holdfast/internal/testkit/testwait"
)

// timeout(1) sends each signal twice, which must not stop a command that may finish.
func TestQuickRepeatOfAWithheldSignalIsWithheld(t *testing.T) {
	for _, s := range []unix.Signal{unix.SIGTERM, unix.SIGINT, unix.SIGQUIT} {
		var w *wrapper
		var first, repeat bool
		testwait.Until(t, "two signals without a stall between them", func() bool {
			w = &wrapper{cmd: Command{LetsFinish: true, Logf: t.Logf}}
			began := bootNow()
			first = w.withholds(s)
			repeat = w.withholds(s)
			return bootNow()-began < RepeatInterval
		})
		if !first || !repeat {
			t.Errorf("%v: withheld the first: %t, and its repeat: %t; want both", s, first, repeat)
		}
		w.stop.withheldAt -= RepeatInterval
		if w.withholds(s) {
			t.Errorf("%v: a later one was withheld too", s)
		}
	}
}
