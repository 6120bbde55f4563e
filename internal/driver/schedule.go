package driver

import (
	"context"
	"log/slog"
	"time"
)

// A Schedule names the keys of a job. Package schedule implements it, so that a program without
// schedules needs neither a cron parser nor time zones.
type Schedule interface {
	// String returns the expressions with their time zone, as in "TZ=UTC 0 2 * * *".
	String() string
	// Begin finds the occurrence of a call that starts now, and declares the job.
	Begin(ctx context.Context, c ScheduledCall) Start
}

// A ScheduledCall is a run-once call with a schedule.
type ScheduledCall struct {
	Lock        string
	Wait        time.Duration // 0: the caller has set no limit
	RetryFailed bool
	ChoosesTTL  bool   // the client was given none
	Jobs        Jobs   // nil if the engine has no declarations
	By          string // names the client in the audit
	Label, Host string
	Remember    time.Duration // 0: the caller has set none
	Logger      *slog.Logger
}

// A Start is the effort of one [ScheduledCall] to run its occurrence.
type Start interface {
	// Plan returns what to ask for.
	Plan() Plan
	// ShortenTTL follows a refusal for a limit. It reports whether the plan has another TTL.
	ShortenTTL(ctx context.Context) bool
	// Accept follows each grant, before its gates are armed. It returns false if the plan has
	// changed to another key.
	Accept(ctx context.Context) bool
	// CheckSkip returns an error if a run of the key, which is running or has succeeded, does other
	// work than this call. It then reports the job as failed.
	CheckSkip(ctx context.Context, run *Run) error
	// ReportBusy follows a wait that has ended behind another holder. It reports the job as failed,
	// unless its key has a run.
	ReportBusy(ctx context.Context)
}

// A Plan is the request of a [Start].
type Plan struct {
	Key, Schedule string
	Occurrence    time.Time
	Remember      time.Duration // 0 selects the default
	MinRemember   time.Duration // of a caller's own choice, or the key could run again before the next occurrence
	WaitUntil     time.Time
	TTL           time.Duration // 0 selects the client's
}

// Jobs is the driver of an engine that keeps declarations.
type Jobs interface {
	// NewestRuns returns the last few runs of a lock, the newest first.
	NewestRuns(ctx context.Context, lock string) ([]Run, error)
	// EnsureJob declares a job that is neither declared nor retired, and returns the job.
	EnsureJob(ctx context.Context, lock string, d Declaration, by string) (Job, error)
	// ReplaceJob replaces a declaration. With restart, earlier occurrences are not expected.
	// A server decides that itself.
	ReplaceJob(ctx context.Context, lock string, d Declaration, by string, restart bool) error
	// ReportStartFailure makes a key count as failed, unless it has succeeded. The key stays free.
	ReportStartFailure(ctx context.Context, lock string, f StartFailure) error
	// MaxTTL returns the longest TTL that this client may use, or 0 if no limit is known.
	MaxTTL(ctx context.Context) time.Duration
}

// A StartFailure describes work that could not start. It converts to cluster.StartFailure.
type StartFailure struct {
	Key                 string
	Label, Host, Reason string
	Remember            time.Duration // 0 selects the default
}

// A Declaration says when a job must succeed. It converts to cluster.Schedule.
type Declaration struct {
	Cron           string
	TimeZone       string
	Every          time.Duration
	Grace          time.Duration
	AutomaticGrace bool
	Failures       string
	Provisional    bool
}

// A Job is what a start needs to know about its job.
type Job struct {
	Schedule *Declaration // nil unless it is declared
	Retired  bool
	// ExpectedAfterMs is the Unix time after which an occurrence still needs a run. A server leaves it 0.
	ExpectedAfterMs int64
}
