package sqlite

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"time"

	"holdfast/fence"
	"holdfast/gate/sqlgate/internal/core"
)

func inTheWay(err error) error {
	return fmt.Errorf("%w: another program is still writing to the database; try again: %w", fence.ErrUndrained, err)
}

func (d dialect) prepare(ctx context.Context, db *sql.DB, lock string, bound time.Duration) (err error) {
	if most := db.Stats().MaxOpenConnections; most == 1 {
		return core.CannotFence("the pool has one connection, so a slow callback would block arming: allow two or more (SetMaxOpenConns)")
	}
	ctx, cancel := context.WithTimeout(ctx, bound)
	defer cancel()
	writer, err := d.conn(ctx, db)
	if err != nil {
		return err
	}
	defer func() { core.Release(writer, err) }()
	err = core.Retry(ctx, d.busy, false, func() error { return d.checkSettings(ctx, writer) })
	if d.busy(err) {
		return inTheWay(err)
	}
	if err != nil {
		return err
	}
	if err := d.create(ctx, writer, lock); err != nil {
		return err
	}
	reader, err := d.conn(ctx, db)
	if err != nil {
		return err
	}
	defer func() { core.Release(reader, err) }()
	return d.probe(ctx, writer, reader, lock)
}

func (d dialect) conn(ctx context.Context, db *sql.DB) (*sql.Conn, error) {
	conn, err := core.Connect(ctx, db, d.busy)
	switch {
	case d.busy(err):
		return nil, inTheWay(err)
	case err != nil && ctx.Err() != nil:
		return nil, fmt.Errorf("no free connection in the pool; New needs two: %w", err)
	case err != nil:
		return nil, core.CannotFence("cannot open the database with these settings: %w", err)
	}
	return conn, nil
}

// checkSettings looks for what is known not to work, so that the error can say
// what to change; probe finds the rest.
func (d dialect) checkSettings(ctx context.Context, conn *sql.Conn) error {
	var file sql.NullString
	if err := conn.QueryRowContext(ctx, `SELECT file FROM pragma_database_list WHERE name = 'main'`).Scan(&file); err != nil {
		return fmt.Errorf("not a SQLite database: %w", err)
	}
	if file.String == "" {
		return core.CannotFence("the database is in memory or temporary, so other processes cannot share it: open a file")
	}
	var journal, locking string
	if err := conn.QueryRowContext(ctx, `PRAGMA main.journal_mode`).Scan(&journal); err != nil {
		return err
	}
	if journal != "wal" {
		return core.CannotFence("journal mode is %q, in which a paused reader blocks commits: run PRAGMA journal_mode = WAL once", journal)
	}
	if err := conn.QueryRowContext(ctx, `PRAGMA main.locking_mode`).Scan(&locking); err != nil {
		return err
	}
	if locking != "normal" {
		return core.CannotFence("locking mode is %q, which excludes other processes: use PRAGMA locking_mode = NORMAL", locking)
	}
	var dirty int
	if err := conn.QueryRowContext(ctx, `PRAGMA read_uncommitted`).Scan(&dirty); err != nil {
		return err
	}
	if dirty != 0 {
		return core.CannotFence("read_uncommitted is on, so snapshots can see uncommitted data: turn it off")
	}
	return nil
}

// create makes or checks the tables, and this lock's row.
func (d dialect) create(ctx context.Context, conn *sql.Conn, lock string) (err error) {
	w, err := d.begin(ctx, conn, true)
	if err != nil {
		if d.busy(err) || ctx.Err() != nil {
			return inTheWay(err)
		}
		return core.CannotFence("the database cannot be written: %w", err)
	}
	defer func() { err = errors.Join(err, w.end()) }()
	if err := ensureSchema(ctx, conn); err != nil {
		if errors.Is(err, fence.ErrRecord) {
			return err
		}
		return core.CannotFence("cannot create the gate's tables: %w", err)
	}
	if _, err := conn.ExecContext(ctx, `INSERT INTO main.holdfast_gate (lock, active, writes, probes) VALUES (?, '', 0, 0) ON CONFLICT DO NOTHING`, lock); err != nil {
		return core.CannotFence("the database cannot be written: %w", err)
	}
	return w.commit()
}

// probe checks on two connections what the gate rests on: one writer at a
// time; a snapshot that does not change; a reader that does not keep a writer
// from committing; a commit that others see.
func (d dialect) probe(ctx context.Context, writer, reader *sql.Conn, lock string) (err error) {
	before, err := probes(ctx, writer, lock)
	if err != nil {
		return err
	}
	w, err := d.begin(ctx, writer, true)
	if err != nil {
		return inTheWay(err)
	}
	defer func() { err = errors.Join(err, w.end()) }()
	if err := d.probeWriters(ctx, reader); err != nil {
		return err
	}
	endRead, err := d.snapshot(ctx, reader)
	if err != nil {
		return core.CannotFence("a second connection cannot read: %w", err)
	}
	defer func() { err = errors.Join(err, endRead()) }()
	first, err := probes(ctx, reader, lock)
	if err != nil || first < before {
		return core.CannotFence("a second connection does not see what was committed (saw %d, committed %d): %w", first, before, core.OrNone(err))
	}
	if _, err := writer.ExecContext(ctx, `UPDATE main.holdfast_gate SET probes = probes + 1 WHERE lock = ?`, lock); err != nil {
		return core.CannotFence("a write fails while another connection reads: %w", err)
	}
	if again, err := probes(ctx, reader, lock); err != nil || again != first {
		return core.CannotFence("a reader sees uncommitted data (saw %d, then %d): %w", first, again, core.OrNone(err))
	}
	if err := w.commit(); err != nil {
		return core.CannotFence("a reader keeps a writer from committing: %w", err)
	}
	if again, err := probes(ctx, reader, lock); err != nil || again != first {
		return core.CannotFence("a snapshot changes while it is read (saw %d, then %d): %w", first, again, core.OrNone(err))
	}
	return nil
}

// probeWriters checks that a second connection cannot write while a first one
// does.
func (d dialect) probeWriters(ctx context.Context, other *sql.Conn) (err error) {
	restore, err := setPragmas(ctx, other, []pragma{{name: "busy_timeout", want: 0}})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, restore()) }()
	_, err = other.ExecContext(ctx, "BEGIN IMMEDIATE")
	if err == nil {
		_, err = other.ExecContext(ctx, "ROLLBACK")
		return errors.Join(core.CannotFence("two connections can write at the same time"), err)
	}
	if !d.busy(err) {
		// A timeout counts here: in shared-cache mode the second writer blocks instead of failing.
		return fmt.Errorf("%w: a second writer is not made to wait: %w", core.ErrCannotFence, err)
	}
	return nil
}

func probes(ctx context.Context, conn *sql.Conn, lock string) (n int64, err error) {
	err = conn.QueryRowContext(ctx, `SELECT probes FROM main.holdfast_gate WHERE lock = ?`, lock).Scan(&n)
	return n, err
}
