package sqlgate

import (
	"errors"
	"fmt"
	"log/slog"
	"time"

	"holdfast/fence"
)

// Defaults and limits of a [Config].
const (
	// DefaultBound is the default time to wait for another writer.
	DefaultBound = 3 * time.Second
	// MaxBound is the maximum value of Config.Bound.
	MaxBound = time.Hour
	// DefaultSchema is where a gate on PostgreSQL keeps its tables.
	DefaultSchema = "holdfast"
)

// Errors returned by a gate, in addition to those of package fence. If Do fails,
// nothing was written, unless the error wraps ErrOutcomeUnknown.
var (
	// ErrCannotFence is wrapped by New when the database's configuration is unsafe for
	// fencing. The message explains what to change.
	ErrCannotFence = errors.New("this database cannot fence")
	// ErrStatement is wrapped when Do, a Snapshot or a MariaTx rejects a statement.
	ErrStatement = errors.New("statement not allowed")
	// ErrChanged reports a conflict; call Do again. On SQLite, another write with the
	// same token committed after the callback's snapshot. On PostgreSQL and MariaDB,
	// there was a serialization failure or deadlock.
	ErrChanged = errors.New("the data changed since the snapshot")
	// ErrSnapshotClosed is returned by a Snapshot after its function ended.
	ErrSnapshotClosed = errors.New("snapshot used after its function returned")
	// ErrTransaction is wrapped when Do's callback, or one of its statements, ended or
	// aborted the transaction.
	ErrTransaction = errors.New("the guarded transaction was ended or aborted")
	// ErrAborted is wrapped when PostgreSQL rolled the transaction back, because the
	// callback ignored a failed statement or the connection was lost. The server closes
	// the connection of a transaction that is idle for too long.
	ErrAborted = errors.New("nothing was written")
	// ErrOutcomeUnknown is wrapped when the commit's result is unknown. Either all
	// statements were applied or none; read the data to find out.
	ErrOutcomeUnknown = errors.New("commit failed, outcome unknown")
)

// Config configures a gate. Lock is required, and Dialect for New.
type Config struct {
	// Lock is the lock whose tokens the gate accepts. Gates for several
	// locks may live in one database.
	Lock string
	// Dialect must be SQLite for New, and nil for the other constructors.
	Dialect Dialect
	// Schema holds the gate's tables on PostgreSQL and is created if necessary. All
	// writers of the guarded data must use the same schema. The name has 1 to 63
	// characters from a-z, 0-9 and _. Default DefaultSchema. It must be empty for other
	// databases.
	Schema string
	// Name identifies the gate in errors, logs and reports. Default "sqlgate".
	Name string
	// Slots is the lock's number of permits. Each has its own mark. Default 1.
	Slots uint32
	// AllowShared accepts shared tokens. Set it only if the data tolerates concurrent
	// writers of the same generation.
	AllowShared bool
	// Domain is the token domain to accept. By default, the first accepted token sets it.
	Domain fence.Domain
	// Bound is how long Arm, Do and Move wait for another writer, and how long the
	// statements of one Do may take on SQLite. On PostgreSQL and MariaDB, the server ends
	// a guarded transaction that is idle for half of Bound. Keep it below the required
	// failover time. Default DefaultBound.
	Bound time.Duration
	// Transact, if set, runs Do's PostgreSQL transactions in a driver-specific way.
	// pgxgate.NewPostgres sets it. The default works with any driver.
	Transact Transactor
	// Reporter, if not nil, receives every refusal.
	Reporter fence.Reporter
	// Logger receives a warning for each refusal. Default slog.Default().
	Logger *slog.Logger
}

func (c Config) complete() (Config, error) {
	if c.Name == "" {
		c.Name = "sqlgate"
	}
	if c.Bound == 0 {
		c.Bound = DefaultBound
	}
	if c.Logger == nil {
		c.Logger = slog.Default()
	}
	c.Slots = max(c.Slots, 1)
	switch {
	case c.Bound < time.Millisecond || c.Bound > MaxBound:
		return c, fmt.Errorf("%w: sqlgate: Bound is %v: want 1ms – %v, or 0 for %v", fence.ErrMalformed, c.Bound, MaxBound, DefaultBound)
	}
	if err := c.guard().Validate(); err != nil {
		return c, fmt.Errorf("sqlgate: %w", err)
	}
	return c, nil
}

func (c Config) guard() fence.Guard {
	return fence.Guard{Gate: c.Name, Lock: c.Lock, Slots: c.Slots, Shared: c.AllowShared}
}
