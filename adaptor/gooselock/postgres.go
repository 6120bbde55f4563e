package gooselock

import (
	"cmp"
	"context"
	"database/sql"
	_ "embed" // for guard.sql
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"

	"github.com/pressly/goose/v3"
	"github.com/pressly/goose/v3/database"

	"holdfast"
	"holdfast/gate/sqlgate"
)

// PostgresConfig configures [NewPostgresProvider]. Only Lock is required.
type PostgresConfig struct {
	// Lock names the lock. All migrators of a version table must use the same name.
	Lock string
	// Table is goose's version table, as "table" or "schema.table" in lower case. The
	// default is goose.DefaultTablename.
	Table string
	// GateSchema holds the gate's tables. The default is [sqlgate.DefaultSchema].
	GateSchema string
	// Acquire has options for each acquire, such as [holdfast.WaitAtMost].
	Acquire []holdfast.AcquireOption
}

// NewPostgresProvider is goose.NewProvider for a PostgreSQL database that several processes
// migrate. The provider holds the lock while it migrates, and the database refuses to commit
// a migration of a process that has been replaced. Only migrations that run in a transaction
// are protected.
//
// On first use it installs the gate, creates the version table, and guards that table while
// it holds the lock. The guard then refuses migrators that have no token, such as the goose
// command. db must allow two or more connections.
//
// opts are passed to goose. They must not set a locker, a store or a table name, or disable
// versioning.
func NewPostgresProvider(
	ctx context.Context, l *holdfast.FencedLocker, db *sql.DB, files fs.FS, c PostgresConfig, opts ...goose.ProviderOption,
) (*goose.Provider, error) {
	c.Table, c.GateSchema = cmp.Or(c.Table, goose.DefaultTablename), cmp.Or(c.GateSchema, sqlgate.DefaultSchema)
	locker, err := New(l, c.Lock)
	if err != nil {
		return nil, err
	}
	// goose puts the name into its SQL unquoted, and looks it up without folding its case.
	if strings.Trim(c.Table, "abcdefghijklmnopqrstuvwxyz0123456789_.") != "" {
		return nil, fmt.Errorf("gooselock: %w: table %q: want table or schema.table, with a-z, 0-9 and _", holdfast.ErrInvalid, c.Table)
	}
	inner, err := database.NewStore(database.DialectPostgres, c.Table)
	if err != nil {
		return nil, fmt.Errorf("gooselock: %w", err)
	}
	gateConfig := sqlgate.Config{Lock: c.Lock, Schema: c.GateSchema, Logger: locker.logger()}
	gate, err := sqlgate.NewPostgres(ctx, db, gateConfig)
	if err != nil {
		return nil, fmt.Errorf("gooselock: %w", err)
	}
	locker.opts = append(slices.Clone(c.Acquire), holdfast.Arm(gate))

	// The gate has validated the schema's name. Unlike holdfast_carry, this function sets no
	// time limits that could fail a healthy migration.
	carry := fmt.Sprintf(`SELECT "%s".holdfast_fence(ARRAY[$1::text])`, c.GateSchema)
	fenced := []goose.ProviderOption{
		goose.WithStore(locker.Store(inner, carry)),
		goose.WithSessionLocker(&sessionLocker{locker: locker, db: db, gate: gate}),
	}
	provider, err := goose.NewProvider(goose.DialectCustom, db, files, slices.Concat(fenced, opts)...)
	if err != nil {
		return nil, fmt.Errorf("gooselock: %w", err)
	}

	// This call creates the version table, also while other processes do the same.
	switch version, _, err := provider.GetVersions(ctx); {
	case err != nil:
		return nil, fmt.Errorf("gooselock: %w", err)
	case version < 0:
		return nil, fmt.Errorf("gooselock: %w: migrations cannot be fenced with WithDisableVersioning", holdfast.ErrInvalid)
	}
	if err := locker.guard(ctx, db, gateConfig, c.Table); err != nil {
		return nil, fmt.Errorf("gooselock: %w", err)
	}
	return provider, nil
}

// guard guards the version table, unless that has been done. Installing a guard again would
// make every start wait for all readers of the table, such as a backup.
func (l *Locker) guard(ctx context.Context, db *sql.DB, c sqlgate.Config, table string) error {
	if guarded, err := isGuarded(ctx, db, table, c.Lock); guarded || err != nil {
		return err
	}
	// The lock lets a migrator without a gate finish first. The guard would refuse its record.
	return l.locker.Run(ctx, l.name, func(ctx context.Context, _ *holdfast.Grant) error {
		if guarded, err := isGuarded(ctx, db, table, c.Lock); guarded || err != nil {
			return err
		}
		return sqlgate.GuardTable(ctx, db, c, table)
	}, l.opts...)
}

//go:embed guard.sql
var guardQuery string

// isGuarded reports whether the table has a working guard of the lock. Another lock's guard
// is an error, because the migrators with that lock would not wait for those with this one.
func isGuarded(ctx context.Context, db *sql.DB, table, lock string) (bool, error) {
	var guardedBy string
	var enabled bool
	switch err := db.QueryRowContext(ctx, guardQuery, table).Scan(&guardedBy, &enabled); {
	case errors.Is(err, sql.ErrNoRows):
		return false, nil
	case err != nil:
		return false, fmt.Errorf("read the guard of table %s: %w", table, err)
	case guardedBy != lock:
		return false, fmt.Errorf("%w: table %s is guarded by lock %q, not %q: use that lock, or remove the guard with holdfast gate sql uninstall",
			holdfast.ErrInvalid, table, guardedBy, lock)
	}
	return enabled, nil
}
