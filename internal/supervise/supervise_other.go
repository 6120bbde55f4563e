//go:build !linux

package supervise

import (
	"errors"
	"fmt"
	"runtime"
)

// Supported returns an error if commands cannot be supervised on this system.
func Supported() error {
	return fmt.Errorf("running a command under a lock needs Linux, not %s: %w", runtime.GOOS, errors.ErrUnsupported)
}

// Run starts nothing on this system.
func Run(Command) Result { return Result{Err: Supported()} }

// HelperMain reports false: there are no helper processes on this system.
func HelperMain([]string) (code int, ok bool) { return 0, false }
