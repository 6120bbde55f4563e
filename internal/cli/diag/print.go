// Package diag writes diagnostic messages to standard error.
package diag

import (
	"context"
	"fmt"
	"log/slog"
	"strings"

	"github.com/spf13/cobra"

	"holdfast/internal/cli/output"
)

// Printer is how a command that has no other way speaks.
func Printer(cmd *cobra.Command) func(format string, args ...any) {
	return func(format string, args ...any) {
		fmt.Fprintf(cmd.ErrOrStderr(), "holdfast: %s\n", output.PrintableLines(fmt.Sprintf(format, args...)))
	}
}

// Handler is a log whose warnings are for the person at the command.
type Handler struct {
	Printf func(format string, args ...any)
}

// Enabled implements slog.Handler, as the other methods do.
func (h Handler) Enabled(_ context.Context, level slog.Level) bool { return level >= slog.LevelWarn }

// Handle says the record on one line.
func (h Handler) Handle(_ context.Context, r slog.Record) error {
	var more []string
	r.Attrs(func(a slog.Attr) bool {
		more = append(more, a.Key+" "+a.Value.String())
		return true
	})
	h.Printf("%s (%s)", r.Message, strings.Join(more, ", "))
	return nil
}

// WithAttrs and WithGroup change nothing: only the record's own are said.
func (h Handler) WithAttrs([]slog.Attr) slog.Handler { return h }

// WithGroup is like WithAttrs.
func (h Handler) WithGroup(string) slog.Handler { return h }
