package electcmd

import (
	"context"
	"log/slog"
)

// withoutTerms drops the elector's records about the end of a term, which runTerm reports in the
// command's own words. Only those have the term's length, as the attribute "after".
type withoutTerms struct{ slog.Handler }

// Handle implements slog.Handler.
func (h withoutTerms) Handle(ctx context.Context, r slog.Record) error {
	for attr := range r.Attrs {
		if attr.Key == "after" {
			return nil
		}
	}
	return h.Handler.Handle(ctx, r)
}

// WithAttrs implements slog.Handler.
func (h withoutTerms) WithAttrs(attrs []slog.Attr) slog.Handler {
	return withoutTerms{h.Handler.WithAttrs(attrs)}
}
