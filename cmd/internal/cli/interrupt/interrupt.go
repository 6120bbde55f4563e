// Package interrupt cancels a command's context on a signal or a closed output.
package interrupt

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"sync"
	"syscall"

	"holdfast/cmd/internal/cli/exit"
	"holdfast/cmd/internal/cli/output"
)

// NotifyWithCode returns a context whose cause, after a stop signal, has an exit code.
func NotifyWithCode(parent context.Context) (ctx context.Context, end context.CancelCauseFunc, stop func()) {
	ctx, end = context.WithCancelCause(parent)
	// SIGPIPE would skip the cleanup. CancelWriter notices a closed output.
	signal.Ignore(syscall.SIGPIPE)
	asked := make(chan os.Signal, 1)
	signal.Notify(asked, syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP)
	go func() {
		select {
		case sig := <-asked:
			number, _ := sig.(syscall.Signal)
			end(exit.WithCode(exit.Signal+int(number), fmt.Errorf("ended by %s; nothing is left behind", output.SignalName(number))))
		case <-ctx.Done():
		}
	}()
	return ctx, end, func() {
		signal.Stop(asked)
		end(nil)
	}
}

// CancelWriter cancels a context when a write fails.
type CancelWriter struct {
	io.Writer
	Cancel context.CancelCauseFunc
}

// Write implements io.Writer.
func (l CancelWriter) Write(b []byte) (int, error) {
	n, err := l.Writer.Write(b)
	switch {
	case errors.Is(err, syscall.EPIPE):
		l.Cancel(exit.OutputError(err))
	case err != nil:
		l.Cancel(exit.WithCode(exit.Failure, fmt.Errorf("cannot write the output: %w; nothing is left behind", err)))
	}
	return n, err
}

// Notify returns a context that the first stop signal cancels. first returns that
// signal, or 0; its result is final once stop has returned.
func Notify(ctx context.Context) (_ context.Context, first func() syscall.Signal, stop func()) {
	return notify(ctx, syscall.SIGHUP, syscall.SIGINT, syscall.SIGQUIT, syscall.SIGTERM)
}

// NotifyDaemon is Notify for a server, which ignores SIGHUP from then on: tools send it
// to ask for a reload, and a server reloads its files by itself.
func NotifyDaemon(ctx context.Context) (_ context.Context, first func() syscall.Signal, stop func()) {
	signal.Ignore(syscall.SIGHUP)
	return notify(ctx, syscall.SIGINT, syscall.SIGQUIT, syscall.SIGTERM)
}

func notify(ctx context.Context, signals ...os.Signal) (_ context.Context, first func() syscall.Signal, stop func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	c := make(chan os.Signal, 4)
	for _, s := range signals {
		if !signal.Ignored(s) {
			signal.Notify(c, s)
		}
	}
	took := make(chan struct{})
	go func() {
		defer close(took)
		if s, ok := <-c; ok {
			cancel(SignalError{s.(syscall.Signal)})
		}
	}()
	first = func() syscall.Signal {
		if e, ok := errors.AsType[SignalError](context.Cause(ctx)); ok {
			return e.Signal
		}
		return 0
	}
	stop = sync.OnceFunc(func() {
		signal.Stop(c)
		close(c) // nothing is sent to it any more
		<-took
	})
	return ctx, first, stop
}

// SignalError is the cause of a context that Notify canceled.
type SignalError struct{ syscall.Signal }

// Error returns the signal's name.
func (e SignalError) Error() string { return output.SignalName(e.Signal) }
