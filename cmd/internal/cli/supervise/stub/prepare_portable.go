//go:build darwin || (linux && portable)

package stub

import (
	"os"
	"os/signal"
	"syscall"
)

// prepare undoes tty.WithoutTTOU for the command: exec keeps a signal ignored, but
// resets a caught one to its default action.
func prepare() error {
	signal.Notify(make(chan os.Signal, 1), syscall.SIGTTOU)
	return nil
}
