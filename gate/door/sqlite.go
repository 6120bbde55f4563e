package door

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"holdfast/fence"
)

// sqliteSchema is what SQLiteMarks keeps. A later version that needs another
// form changes the names.
const sqliteSchema = `
CREATE TABLE IF NOT EXISTS holdfast_door_run (
	id INTEGER PRIMARY KEY CHECK (id = 1),
	running INTEGER NOT NULL -- 1 until a process ended with nobody inside
) STRICT;
CREATE TABLE IF NOT EXISTS holdfast_door (
	lock TEXT NOT NULL PRIMARY KEY,
	active TEXT NOT NULL -- fence domain
) STRICT;
CREATE TABLE IF NOT EXISTS holdfast_door_mark (
	lock TEXT NOT NULL,
	domain TEXT NOT NULL,
	slot INTEGER NOT NULL,
	number INTEGER NOT NULL CHECK (number > 0),
	token TEXT NOT NULL, -- the highest accepted
	raised_at TEXT NOT NULL, -- by the clock of raised_by
	raised_by TEXT NOT NULL,
	PRIMARY KEY (lock, domain, slot)
) STRICT;`

// SQLiteMarks stores marks in a dedicated SQLite file (version 3.37 or newer). The
// file is locked until [Marks.Close] or process exit; a second process gets an error
// that wraps [ErrCannotFence]. db may use any driver. Close it after the Marks.
func SQLiteMarks(ctx context.Context, db *sql.DB) (*Marks, error) {
	conn, err := db.Conn(ctx)
	if err != nil {
		return nil, fmt.Errorf("door: open the marks: %w", err)
	}
	s := &sqliteStore{conn: conn}
	unclean, err := s.open(ctx)
	if err != nil {
		s.discard()
		if text := err.Error(); strings.Contains(text, "database is locked") || strings.Contains(text, "SQLITE_BUSY") {
			err = fmt.Errorf("%w: another process, or another Marks in this process, has the file open: only one process may guard a resource: %w", ErrCannotFence, err)
		}
		return nil, fmt.Errorf("door: open the marks: %w", err)
	}
	return newMarks(s, true, unclean), nil
}

type sqliteStore struct {
	mu   sync.Mutex // one transaction at a time on conn
	conn *sql.Conn
}

// open takes the file's lock for good, and says that a process runs.
func (s *sqliteStore) open(ctx context.Context) (unclean bool, err error) {
	var file, mode string
	if err := s.conn.QueryRowContext(ctx, `SELECT file FROM pragma_database_list WHERE name = 'main'`).Scan(&file); err != nil {
		return false, err
	}
	if file == "" {
		return false, fmt.Errorf("%w: the database is in memory: want a file", ErrCannotFence)
	}
	if err := s.conn.QueryRowContext(ctx, `PRAGMA main.locking_mode = EXCLUSIVE`).Scan(&mode); err != nil {
		return false, err
	}
	if mode != "exclusive" {
		return false, fmt.Errorf("%w: the database's locking mode stays %q", ErrCannotFence, mode)
	}
	if err := s.conn.QueryRowContext(ctx, `PRAGMA main.journal_mode`).Scan(&mode); err != nil {
		return false, err
	}
	if mode == "off" || mode == "memory" {
		return false, fmt.Errorf("%w: with journal_mode %q a crash can damage the file: want WAL or DELETE", ErrCannotFence, mode)
	}
	// Without fullfsync, macOS leaves a commit in the drive's cache.
	for _, pragma := range []string{`PRAGMA main.synchronous = FULL`, `PRAGMA fullfsync = ON`} {
		if _, err := s.conn.ExecContext(ctx, pragma); err != nil {
			return false, err
		}
	}
	err = s.inTransaction(ctx, func(tx *sql.Tx) error {
		if _, err := tx.ExecContext(ctx, sqliteSchema); err != nil {
			return err
		}
		err := tx.QueryRowContext(ctx, `SELECT running FROM holdfast_door_run`).Scan(&unclean)
		if err != nil && !errors.Is(err, sql.ErrNoRows) {
			return err
		}
		_, err = tx.ExecContext(ctx, `INSERT OR REPLACE INTO holdfast_door_run (id, running) VALUES (1, 1)`)
		return err
	})
	return unclean, err
}

func (s *sqliteStore) inTransaction(ctx context.Context, do func(*sql.Tx) error) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	// database/sql may close the connection of a canceled transaction, which
	// would release the file's lock.
	tx, err := s.conn.BeginTx(context.WithoutCancel(ctx), nil)
	if err != nil {
		return err
	}
	if err := do(tx); err != nil {
		return errors.Join(err, tx.Rollback())
	}
	return tx.Commit()
}

func (s *sqliteStore) load(ctx context.Context, lock string) (active fence.Domain, marks []fence.Mark, err error) {
	err = s.inTransaction(ctx, func(tx *sql.Tx) error {
		active, marks, err = readRecord(ctx, tx, lock, `SELECT active FROM holdfast_door WHERE lock = ?`,
			`SELECT domain, slot, number, token, raised_at, raised_by FROM holdfast_door_mark WHERE lock = ?`)
		return err
	})
	return active, marks, err
}

// readRecord reads a lock's active domain and its marks, with a query for each.
func readRecord(ctx context.Context, tx *sql.Tx, lock, activeQuery, marksQuery string) (active fence.Domain, marks []fence.Mark, err error) {
	var domain string
	err = tx.QueryRowContext(ctx, activeQuery, lock).Scan(&domain)
	if errors.Is(err, sql.ErrNoRows) {
		return active, nil, nil
	}
	if err != nil {
		return active, nil, err
	}
	if active, err = fence.ParseDomain(domain); err != nil {
		return active, nil, fmt.Errorf("%w: active domain: %w", fence.ErrRecord, err)
	}
	marks, err = readMarks(ctx, tx, lock, marksQuery)
	return active, marks, err
}

func readMarks(ctx context.Context, tx *sql.Tx, lock, query string) (marks []fence.Mark, err error) {
	rows, err := tx.QueryContext(ctx, query, lock)
	if err != nil {
		return nil, err
	}
	defer rows.Close()
	for rows.Next() {
		var (
			domain, token, at string
			slot, number      int64
			m                 fence.Mark
		)
		if err := rows.Scan(&domain, &slot, &number, &token, &at, &m.RaisedBy); err != nil {
			return nil, err
		}
		if m.Token, err = fence.ParseToken(token); err != nil {
			return nil, fmt.Errorf("%w: mark: %w", fence.ErrRecord, err)
		}
		if t := m.Token; t.Lock != lock || t.Domain.String() != domain || int64(t.Slot) != slot || int64(t.Number) != number {
			return nil, fmt.Errorf("%w: mark %s is stored under number %d of slot %d of lock %q in domain %s", fence.ErrRecord, t, number, slot, lock, domain)
		}
		if m.RaisedAt, err = time.Parse(time.RFC3339Nano, at); err != nil {
			return nil, fmt.Errorf("%w: mark %s has invalid timestamp %q", fence.ErrRecord, m.Token, at)
		}
		marks = append(marks, m)
	}
	return marks, rows.Err()
}

func (s *sqliteStore) save(ctx context.Context, lock string, active fence.Domain, m fence.Mark) error {
	return s.inTransaction(ctx, func(tx *sql.Tx) error {
		if _, err := tx.ExecContext(ctx, `INSERT INTO holdfast_door (lock, active) VALUES (?, ?)
ON CONFLICT (lock) DO UPDATE SET active = excluded.active`, lock, active.String()); err != nil || m.Token.IsZero() {
			return err
		}
		t := m.Token
		res, err := tx.ExecContext(ctx, `INSERT INTO holdfast_door_mark (lock, domain, slot, number, token, raised_at, raised_by) VALUES (?, ?, ?, ?, ?, ?, ?)
ON CONFLICT (lock, domain, slot) DO UPDATE SET number = excluded.number, token = excluded.token, raised_at = excluded.raised_at, raised_by = excluded.raised_by
WHERE excluded.number > number`,
			lock, t.Domain.String(), int64(t.Slot), int64(t.Number), t.String(), m.RaisedAt.Format(time.RFC3339Nano), m.RaisedBy)
		if err != nil {
			return err
		}
		if n, err := res.RowsAffected(); err != nil || n == 1 {
			return err
		}
		return fmt.Errorf("%w: the stored mark is not below %s: it was modified externally", fence.ErrRecord, t)
	})
}

func (s *sqliteStore) close(ctx context.Context, clean bool) (err error) {
	if clean {
		err = s.inTransaction(ctx, func(tx *sql.Tx) error {
			_, err := tx.ExecContext(ctx, `UPDATE holdfast_door_run SET running = 0`)
			return err
		})
	}
	s.discard()
	return err
}

// discard closes the connection, and so gives the lock of the file back, which
// it would keep in the pool.
func (s *sqliteStore) discard() {
	s.mu.Lock()
	defer s.mu.Unlock()
	dropConn(s.conn)
}

// dropConn closes a connection, which would go on in the pool.
func dropConn(c *sql.Conn) {
	// Raw discards a connection for which the function returns ErrBadConn.
	_ = c.Raw(func(any) error { return driver.ErrBadConn })
	_ = c.Close() // ErrConnDone
}
