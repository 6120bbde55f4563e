// Package diag writes diagnostic messages to standard error.
package diag

import (
	"context"
	"fmt"
	"log/slog"
	"strings"

	"github.com/spf13/cobra"

	"holdfast/cmd/internal/cli/output"
)

// Printer returns a function that prints a sanitized message to cmd's stderr.
func Printer(cmd *cobra.Command) func(format string, args ...any) {
	return func(format string, args ...any) {
		fmt.Fprintf(cmd.ErrOrStderr(), "holdfast: %s\n", output.PrintableLines(fmt.Sprintf(format, args...)))
	}
}

// Handler is a slog.Handler that shows warnings and errors to the user.
type Handler struct {
	Printf func(format string, args ...any)
}

// Enabled implements slog.Handler, as the other methods do.
func (h Handler) Enabled(_ context.Context, level slog.Level) bool { return level >= slog.LevelWarn }

// Handle prints the record on one line.
func (h Handler) Handle(_ context.Context, r slog.Record) error {
	var more []string
	for a := range r.Attrs {
		more = append(more, a.Key+" "+a.Value.String())
	}
	h.Printf("%s (%s)", r.Message, strings.Join(more, ", "))
	return nil
}

// WithAttrs ignores the attributes.
func (h Handler) WithAttrs([]slog.Attr) slog.Handler { return h }

// WithGroup ignores the group.
func (h Handler) WithGroup(string) slog.Handler { return h }
