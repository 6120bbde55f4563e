//go:build !linux && !darwin

package supervise

import (
	"errors"
	"fmt"
	"os"
	"runtime"
)

// Supported returns an error if commands cannot be supervised on this system.
func Supported() error {
	return fmt.Errorf("running a command under a lock needs Linux or macOS, not %s: %w", runtime.GOOS, errors.ErrUnsupported)
}

// Run starts nothing on this system.
func Run(Command) Result { return Result{Err: Supported()} }

// LookPath returns the error of Supported.
func LookPath(string) (string, error) { return "", Supported() }

// Notify returns nil: there is no command to forward signals to.
func Notify() <-chan os.Signal { return nil }

// CatchSIGHUP does nothing on this system.
func CatchSIGHUP() {}

// ReapIfInit does nothing on this system.
func ReapIfInit() {}

// Enclosing returns nil: no command is supervised on this system.
func Enclosing() [][]string { return nil }
