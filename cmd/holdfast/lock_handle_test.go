package main

import (
	"path/filepath"
	"testing"

	"holdfast/cmd/internal/cli/exit"
)

// Another service does not know the handle's session. It would report the hold as lost or
// released, while the lock is still held.
func TestHandleIsPinnedToItsService(t *testing.T) {
	t.Parallel()
	own, other := dev(t), dev(t)
	handle := filepath.Join(t.TempDir(), "lock.json")
	run(t, 0, own.on(), "lock", "acquire", "deploy", "--for", "1h", "--handle", handle)
	for _, step := range []string{"renew", "release"} {
		run(t, exit.Unreachable, other.on(), "lock", step, "--handle", handle).says("another lock service")
	}
	own.holds(t, "deploy")
}
