// Package supervise runs a command under a lease and terminates it before the
// lease can pass to another holder. Running a command needs Linux or macOS.
//
// Three processes share the work:
//
//	wrapper        calls Run; holds the lease, forwards signals, owns the terminal
//	└─ guardian    this binary again; enforces the deadlines and reaps orphans
//	   └─ command  leads its own process group
//
// The wrapper and the guardian follow the same schedule, so either can terminate
// the command while the other is stopped. If either dies, the kernel kills the
// command's process group (see lifeline) and the other kills the remaining
// descendants.
//
// macOS lacks the kernel features for this, and system_portable.go approximates them.
// The build tag "portable" selects that code on Linux, so that it can be tested there.
package supervise

import (
	"context"
	"errors"
	"os"
	"syscall"
	"time"

	"holdfast/cmd/internal/cli/supervise/stub"
	"holdfast/internal/base/platform/proctable"
)

// The hidden subcommands that helperMain handles. They bypass flag parsing, because
// the user's arguments follow them.
const (
	GuardCommand = "__guard" // FDS GRACE PATH ARGV…
	ChildCommand = stub.Command
)

// A Lease limits how long a command may run. *holdfast.Grant implements it.
type Lease interface {
	// Deadline returns the time left without another renewal.
	Deadline() time.Duration
	// Context is canceled, with a cause, when the lease is lost.
	Context() context.Context
}

// A Command describes what to run and how to supervise it.
type Command struct {
	Path  string   // from LookPath
	Args  []string // including argv[0]
	Env   []string
	Grace time.Duration // between SIGTERM and SIGKILL

	// Headroom is the least time before SIGTERM with which the command is started.
	Headroom time.Duration

	Stdout *os.File // nil: that of this process

	// Service marks a command that the caller may start again. A stop signal
	// leaves a service Grace to exit; other commands may take any time.
	Service bool
	// Reloads makes SIGHUP no stop signal. It then goes only to the command's own process.
	Reloads bool
	// AllowsLeftovers ends the processes that outlive a successful command after Grace, and in
	// silence. Otherwise they get a minute.
	AllowsLeftovers bool
	// LetsFinish withholds the first SIGTERM, SIGINT or SIGQUIT.
	LetsFinish bool

	Lease   Lease
	Renewed <-chan struct{}  // optional; receives after each renewal
	Signals <-chan os.Signal // to forward; see Notify

	Logf    func(format string, args ...any) // must not block
	Explain func(error) string               // words the cause of a loss for Logf
}

// A Result reports how a command ended.
type Result struct {
	Err         error               // why the command never started
	Lost        error               // why the lease ended the command
	Code        int                 // exit code, as a shell reports it
	Signal      syscall.Signal      // that killed it, or else a stop signal that a supervisor received (see firstStop); or 0
	Interrupted bool                // ended by Ctrl-C or Ctrl-\ on the terminal
	CutShort    bool                // processes that outlived the command had to be terminated
	Survivors   []proctable.Process // daemons left running, or processes that could not be killed
}

// ErrEndedEarly is the cause of a loss if SIGTERM was due, but the lease had not yet expired.
var ErrEndedEarly = errors.New("the lease was not renewed before the grace period began, so the command was sent SIGTERM")

// An ExecError reports why a command cannot be executed.
type ExecError struct {
	Code      int  // 126 or 127, as a shell reports it
	Transient bool // a retry may succeed
	text      string
}

// Error implements error.
func (e *ExecError) Error() string { return e.text }

// IsStopSignal reports whether s asks a process to exit.
func IsStopSignal(s os.Signal) bool {
	return s == syscall.SIGHUP || s == syscall.SIGINT || s == syscall.SIGQUIT || s == syscall.SIGTERM
}

// IsTermination reports whether s is a stop signal other than SIGHUP, which often means "reload".
func IsTermination(s os.Signal) bool { return IsStopSignal(s) && s != syscall.SIGHUP }
