// Package logtest captures what a test logs with package slog.
package logtest

import (
	"log"
	"log/slog"
	"testing"

	"holdfast/internal/harness/proc"
)

// New returns a logger that writes lines of text without their times, and its output.
func New() (*slog.Logger, *proc.Buffer) {
	output := new(proc.Buffer)
	omitTime := func(_ []string, a slog.Attr) slog.Attr {
		if a.Key == slog.TimeKey {
			return slog.Attr{}
		}
		return a
	}
	return slog.New(slog.NewTextHandler(output, &slog.HandlerOptions{ReplaceAttr: omitTime})), output
}

// CaptureDefault replaces slog's default logger with one from [New] until the test ends.
// The test must not run in parallel with others.
func CaptureDefault(t testing.TB) *proc.Buffer {
	previous, writer, flags := slog.Default(), log.Writer(), log.Flags()
	t.Cleanup(func() {
		slog.SetDefault(previous)
		// SetDefault has also redirected package log, and does not undo that.
		log.SetOutput(writer)
		log.SetFlags(flags)
	})
	logger, output := New()
	slog.SetDefault(logger)
	return output
}
