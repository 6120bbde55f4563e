package supervise

import (
	"strings"
	"testing"
)

// In an image with a single coreutils program, a watchdog's sleep was taken for work.
func TestSleepIsRecognised(t *testing.T) {
	for line, want := range map[string]bool{
		"/bin/sleep 300":    true,
		"busybox sleep 300": true,
		"/usr/bin/coreutils --coreutils-prog-shebang=sleep /usr/bin/sleep 300": true,
		"/usr/bin/coreutils --coreutils-prog-shebang=cp /usr/bin/cp sleep b":   false,
		"/bin/sh ./sleep": false,
		"coreutils":       false,
		"":                false,
	} {
		if got := isSleep(strings.Fields(line)); got != want {
			t.Errorf("%q: got %t", line, got)
		}
	}
}
