//go:build !unix

package cronlink

import "os"

// inheritedPipe returns nil, because cron does not work on this system.
func inheritedPipe(int) *os.File { return nil }
