package holder

import (
	"context"
	"os"
	"strings"
	"syscall"
	"time"

	"holdfast/cmd/internal/cli/interrupt"
	"holdfast/cmd/internal/cli/remote"
	"holdfast/cmd/internal/cli/supervise"
	"holdfast/cmd/internal/cli/tty"
	"holdfast/internal/base/calendar"
	"holdfast/internal/base/sleep"
)

// A Host is the machine and the process, as far as a job depends on them.
type Host struct {
	Clock
	Starter
	Name       string
	AtTerminal bool                   // a person reads standard error
	Uptime     time.Duration          // at the start; 0: unknown
	Zone       func() (string, error) // see [calendar.SystemZone]
}

// A Clock tells the time of day, and waits.
type Clock interface {
	// Now is [time.Now].
	Now() time.Time
	// Sleep reports whether ctx is still live afterwards.
	Sleep(ctx context.Context, d time.Duration) bool
}

// A Starter runs commands, and receives the signals that are meant for them.
type Starter interface {
	// Start runs a command to its end.
	Start(supervise.Command) supervise.Result
	// Interrupts is [interrupt.Notify], for the time before the start.
	Interrupts(context.Context) (_ context.Context, first func() syscall.Signal, stop func())
	// Signals is [supervise.Notify], for the time after it.
	Signals() <-chan os.Signal
}

// ThisHost returns the real one.
func ThisHost() Host {
	return Host{
		Clock: system{}, Starter: system{},
		Name: remote.HostName(), AtTerminal: tty.IsTerminal(2), Uptime: uptime(), Zone: calendar.SystemZone,
	}
}

// uptime returns 0 on a system without /proc.
func uptime() time.Duration {
	text, _ := os.ReadFile("/proc/uptime")
	seconds, _, _ := strings.Cut(string(text), " ")
	d, _ := time.ParseDuration(seconds + "s")
	return d
}

// system is the real clock and starter.
type system struct{}

// Now implements [Clock].
func (system) Now() time.Time { return time.Now() }

// Sleep implements [Clock].
func (system) Sleep(ctx context.Context, d time.Duration) bool { return sleep.For(ctx, d) }

// Start implements [Starter].
func (system) Start(c supervise.Command) supervise.Result { return supervise.Run(c) }

// Signals implements [Starter].
func (system) Signals() <-chan os.Signal { return supervise.Notify() }

// Interrupts implements [Starter].
func (system) Interrupts(ctx context.Context) (context.Context, func() syscall.Signal, func()) {
	return interrupt.Notify(ctx)
}
