package pgtest

import (
	"context"
	"database/sql"
)

// Reads is what statements have read of a database's tables and indexes.
type Reads struct {
	Rows    float64 // of sequential scans, and entries of index scans
	Buffers float64
}

// ReadsPerCall calls step count times, and returns the average of what it has read through db.
// It needs PostgreSQL 15 or newer, and nothing else may use the database meanwhile.
func ReadsPerCall(ctx context.Context, db *sql.DB, count int, step func() error) (Reads, error) {
	before, err := totalReads(ctx, db)
	if err != nil {
		return Reads{}, err
	}
	for range count {
		if err := step(); err != nil {
			return Reads{}, err
		}
	}
	after, err := totalReads(ctx, db)
	return Reads{
		Rows:    (after.Rows - before.Rows) / float64(count),
		Buffers: (after.Buffers - before.Buffers) / float64(count),
	}, err
}

func totalReads(ctx context.Context, db *sql.DB) (r Reads, err error) {
	// Each connection publishes its counters only now and then.
	if err := flushCounters(ctx, db); err != nil {
		return r, err
	}
	const query = `
		SELECT sum(pg_stat_get_tuples_returned(oid)), sum(pg_stat_get_blocks_fetched(oid))
		FROM pg_class
		WHERE oid >= 16384 -- not the system's own
			AND relkind IN ('r', 'i')`
	err = db.QueryRowContext(ctx, query).Scan(&r.Rows, &r.Buffers)
	return r, err
}

func flushCounters(ctx context.Context, db *sql.DB) error {
	for range db.Stats().Idle {
		conn, err := db.Conn(ctx)
		if err != nil {
			return err
		}
		defer conn.Close() // only at the end, so that the next round gets another one
		if _, err := conn.ExecContext(ctx, `SELECT pg_stat_force_next_flush()`); err != nil {
			return err
		}
	}
	return nil
}
