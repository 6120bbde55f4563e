package daemon

import (
	"io"
	"log/slog"

	"github.com/spf13/pflag"

	"holdfast/cmd/internal/cli/flags"
)

// LogFlags holds --log-level and --log-format.
type LogFlags struct{ Level, Format string }

// Register adds the flags to fs.
func (s *LogFlags) Register(fs *pflag.FlagSet) {
	s.Level, s.Format = "info", "text"
	fs.Var(flags.Choice(&s.Level, "debug", "info", "warn", "error"), "log-level", "minimum log level")
	fs.Var(flags.Choice(&s.Format, "text", "json"), "log-format", "format of the log on stderr")
}

// NewLogger makes the server's logger as the settings say.
func NewLogger(w io.Writer, s LogFlags) *slog.Logger {
	var level slog.Level
	_ = level.UnmarshalText([]byte(s.Level)) // one of the flag's choices
	o := &slog.HandlerOptions{Level: level}
	if s.Format == "json" {
		return slog.New(slog.NewJSONHandler(w, o))
	}
	return slog.New(slog.NewTextHandler(w, o))
}
