package runcmd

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

// A host is the machine and the process, as far as a job depends on them.
type host struct {
	clock
	starter
	name       string
	atTerminal bool                   // a person reads standard error
	uptime     time.Duration          // at the start; 0: unknown
	zone       func() (string, error) // see [calendar.SystemZone]
	tryTurn    func(group string) (end func())
	starts     startLog
}

// A clock tells the time of day, and waits.
type clock interface {
	now() time.Time
	// sleep reports whether ctx is still live afterwards.
	sleep(ctx context.Context, d time.Duration) bool
}

// A starter runs commands, and receives the signals that are meant for them.
type starter interface {
	// start runs a command to its end.
	start(supervise.Command) supervise.Result
	// interrupts is [interrupt.Notify], for the time before the start.
	interrupts(context.Context) (_ context.Context, first func() syscall.Signal, stop func())
	// signals is [supervise.Notify], for the time after it.
	signals() <-chan os.Signal
}

func thisHost() host {
	return host{
		clock: system{}, starter: system{}, tryTurn: tryTurn, starts: hostStartLog(),
		name: remote.HostName(), atTerminal: tty.IsTerminal(2), uptime: uptime(), zone: calendar.SystemZone,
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

func (system) now() time.Time { return time.Now() }

func (system) sleep(ctx context.Context, d time.Duration) bool { return sleep.For(ctx, d) }

func (system) start(c supervise.Command) supervise.Result { return supervise.Run(c) }

func (system) signals() <-chan os.Signal { return supervise.Notify() }

func (system) interrupts(ctx context.Context) (context.Context, func() syscall.Signal, func()) {
	return interrupt.Notify(ctx)
}
