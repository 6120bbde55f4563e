package history

import (
	"cmp"
	"log/slog"
	"strconv"
	"time"

	"holdfast/fence"
	"holdfast/internal/state/ending"
)

var lossMessages = map[ending.Cause]string{
	ending.Expired:  "a lock was lost: its lease expired",
	ending.Operator: "a lock was lost: an operator revoked it",
	ending.MaxHold:  "a lock was lost: it reached its maximum hold",
}

// headline returns the level, message and cause of the line for r.
func headline(r *ending.Record) (level slog.Level, message, cause string) {
	switch {
	case r.Revoked != "" && lossMessages[r.Cause] != "":
		return slog.LevelWarn, "a revoked lock was freed before its holder released it", string(r.Cause)
	case r.Revoked != "" && r.Cause != "":
		// The revocation has had its line.
		return slog.LevelDebug, "a revoked lock was released", string(r.Cause)
	case r.Class() == ending.Losses:
		why := cmp.Or(r.Revoked, r.Cause)
		return slog.LevelWarn, lossMessages[why], string(why)
	case r.NotStarted:
		return slog.LevelWarn, "a run did not start", "not-started"
	case r.Failed && r.Cause == ending.SessionClosed:
		return slog.LevelWarn, "a run failed: its session was closed", string(r.Cause)
	case r.Failed:
		return slog.LevelWarn, "a run failed", "failed"
	}
	return slog.LevelDebug, "a long hold ended", string(r.Cause)
}

// attributes returns the fields of the line for r.
func attributes(domain fence.Domain, r *ending.Record, cause string) []slog.Attr {
	attrs := []slog.Attr{slog.String("lock", r.Lock)}
	add := func(present bool, a slog.Attr) {
		if present {
			attrs = append(attrs, a)
		}
	}
	granted := r.Grant != 0
	if granted {
		attrs = append(attrs, slog.String("token", tokenOf(domain, r).String()))
	}
	attrs = append(attrs, slog.String("label", r.Label), slog.String("host", r.Host), slog.String("cause", cause), slog.Time("at", timeOf(r).UTC()))
	add(granted, duration("held", r.Held))
	add(r.Cause == ending.Expired, duration("silent", r.Silent))
	add(r.By != "", slog.String("by", r.By))
	add(r.FreedBy != "", slog.String("freed_by", r.FreedBy))
	add(r.Key != "", slog.String("key", r.Key))
	add(r.NotStarted && r.Class() == ending.Losses, slog.Bool("started", false))
	add(r.Reason != "", slog.String("reason", r.Reason))
	add(r.HasExit, slog.Int("exit_code", int(r.ExitCode)))
	add(r.Signal != "", slog.String("signal", r.Signal))
	// As text, because a reader of JSON may round a number of 64 bits.
	add(granted, slog.String("session", strconv.FormatUint(r.Session, 10)))
	return attrs
}

// duration is text, because the JSON format would show nanoseconds without a unit.
func duration(name string, d time.Duration) slog.Attr {
	return slog.String(name, d.Round(time.Millisecond).String())
}

func tokenOf(domain fence.Domain, r *ending.Record) fence.Token {
	t := fence.Token{Domain: domain, Incarnation: fence.Incarnation(r.Incarnation), Lock: r.Lock, Slot: r.Slot, Mode: fence.Exclusive, Number: r.Generation}
	if r.Shared {
		t.Mode = fence.Shared
	}
	return t
}
