package prune

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/go-sql-driver/mysql"

	"holdfast/fence"
)

// mysqlLimits keeps a waiting or paused job from outlasting the three seconds that arming waits.
const mysqlLimits = `SET wait_timeout = 1, lock_wait_timeout = 1, innodb_lock_wait_timeout = 1, sql_mode = 'STRICT_ALL_TABLES,NO_ENGINE_SUBSTITUTION'`

// The servers' error numbers.
const (
	mysqlNoTable       = 1146
	mysqlLockTimeout   = 1205
	mysqlDeadlock      = 1213
	mysqlTriggerDenied = 1419
	mysqlIdleTimeout   = 4031
)

// MySQL is the Store of the gates for MySQL and MariaDB.
type MySQL struct{ db *sql.DB }

// NewMySQL checks the gate of db's database. The store changes the settings of db's connections.
func NewMySQL(ctx context.Context, db *sql.DB) (*MySQL, error) {
	_, err := db.ExecContext(ctx, `SELECT 1 FROM holdfast_gate_mark, holdfast_gate_seat LIMIT 0`)
	if isMySQLError(err, mysqlNoTable) {
		return nil, ErrNoGate
	}
	return &MySQL{db}, err
}

func isMySQLError(err error, numbers ...uint16) bool {
	server, ok := errors.AsType[*mysql.MySQLError](err)
	return ok && slices.Contains(numbers, server.Number)
}

func (m *MySQL) transact(ctx context.Context, do func(*sql.Tx) error) error {
	err := inTransaction(ctx, m.db, mysqlLimits, do)
	_, _ = m.db.ExecContext(ctx, `SET wait_timeout = DEFAULT`) // the pool's only connection may now be idle
	if isMySQLError(err, mysqlLockTimeout, mysqlDeadlock, mysqlIdleTimeout) || errors.Is(err, mysql.ErrInvalidConn) || errors.Is(err, driver.ErrBadConn) {
		return busy(err)
	}
	return err
}

// Newest implements Store.
func (m *MySQL) Newest(ctx context.Context, d fence.Domain) (t fence.Token, err error) {
	err = m.transact(ctx, func(tx *sql.Tx) error {
		t, err = scanToken(tx.QueryRowContext(ctx, `SELECT token FROM holdfast_gate_mark WHERE domain = ? ORDER BY number DESC LIMIT 1`, d.String()))
		return err
	})
	return t, err
}

// SetFloor implements Store.
func (m *MySQL) SetFloor(ctx context.Context, f Floor) error {
	err := m.transact(ctx, func(tx *sql.Tx) error {
		// Even a CREATE that changes nothing would wait for open transactions.
		var installed bool
		err := tx.QueryRowContext(ctx, `SELECT COUNT(*) > 0 FROM information_schema.TRIGGERS
WHERE event_object_schema = DATABASE() AND event_object_table = 'holdfast_gate_mark' AND trigger_name = 'holdfast_prune'`).Scan(&installed)
		if err != nil {
			return err
		}
		var statements []string
		if !installed {
			// The trigger runs with this user's rights. If it could not read, no new lock could be armed.
			statements = []string{readSQL("mysql_table"), `SELECT 1 FROM holdfast_prune_floor LIMIT 0 LOCK IN SHARE MODE`, readSQL("mysql_trigger")}
		}
		statements = append(statements, fmt.Sprintf(`INSERT INTO holdfast_prune_floor VALUES ('%s', x'%x', %d)
ON DUPLICATE KEY UPDATE number = GREATEST(number, %[3]d)`, f.Domain, f.Prefix, f.Number))
		for _, statement := range statements {
			if _, err := tx.ExecContext(ctx, statement); err != nil {
				return err
			}
		}
		return nil
	})
	if isMySQLError(err, mysqlTriggerDenied) {
		return fmt.Errorf("the first prune creates a trigger, which with a binary log needs SUPER or log_bin_trust_function_creators: %w", err)
	}
	return err
}

// CheckSnapshots implements Store. The trigger's locking read sees the floor in any snapshot.
func (*MySQL) CheckSnapshots(context.Context) error { return nil }

// List implements Store.
func (m *MySQL) List(ctx context.Context, f Floor, after string) (locks []Lock, err error) {
	err = m.transact(ctx, func(tx *sql.Tx) error {
		locks, err = queryAll(ctx, tx, lockColumns, fmt.Sprintf(readSQL("mysql_list"), f.Domain, f.Number, f.Prefix, after, batchSize))
		return err
	})
	return locks, err
}

// Remove implements Store.
func (m *MySQL) Remove(ctx context.Context, f Floor, locks []string) (removed int64, err error) {
	err = m.transact(ctx, func(tx *sql.Tx) error {
		// Nobody can arm, carry or join while these rows are locked.
		locked, err := queryAll(ctx, tx, textColumn, fmt.Sprintf(`SELECT lock_name FROM holdfast_gate FORCE INDEX (PRIMARY)
WHERE lock_name IN (%s) AND active = '%s' FOR UPDATE SKIP LOCKED`, hexList(locks), f.Domain))
		if err != nil || len(locked) == 0 {
			return err
		}
		joined, err := queryAll(ctx, tx, textColumn, fmt.Sprintf(readSQL("mysql_joined"), hexList(locked)))
		unused := slices.DeleteFunc(locked, func(lock string) bool { return slices.Contains(joined, lock) })
		if err != nil || len(unused) == 0 {
			return err
		}
		var last sql.Result
		for _, table := range []string{"holdfast_gate_writer", "holdfast_gate_intent", "holdfast_gate_mark"} {
			last, err = tx.ExecContext(ctx, fmt.Sprintf(`DELETE t FROM %s t FORCE INDEX (PRIMARY) WHERE lock_name IN (%s) AND domain = '%s' AND number < %d`,
				table, hexList(unused), f.Domain, f.Number))
			if err != nil {
				return err
			}
		}
		removed, err = last.RowsAffected()
		return err
	})
	return removed, err
}

// hexList returns literals that mean the same bytes in every character set and SQL mode.
func hexList(names []string) string {
	literals := make([]string, len(names))
	for i, name := range names {
		literals[i] = fmt.Sprintf("x'%x'", name)
	}
	return strings.Join(literals, ",")
}
