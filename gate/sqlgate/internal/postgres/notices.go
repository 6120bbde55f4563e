package postgres

import (
	"bytes"
	"context"
	"database/sql"
	"reflect"

	"holdfast/gate/sqlgate/internal/core"
)

// A noticeWatch finds out whether the server sends a notice during one statement. That is the only
// sign of a cancelled wait for the standbys, and database/sql has no interface for it.
type noticeWatch struct {
	isWatched bool // the driver shows its notices
	sawNotice bool
}

type noticeKey struct{}

// Write receives pgx's trace, which has a line for each message.
func (w *noticeWatch) Write(line []byte) (int, error) {
	if bytes.HasPrefix(line, []byte("B\tNoticeResponse")) {
		w.sawNotice = true
	}
	return len(line), nil
}

// WatchNotices lets the gate see the notices of the statement that a [RowQuery] runs with ctx, if
// it has asked for them. conn is a *pgx.Conn, or the connection of any driver. Call stop afterwards.
func WatchNotices(ctx context.Context, conn any) (stop func()) {
	watch, isWanted := ctx.Value(noticeKey{}).(*noticeWatch)
	if !isWanted {
		return func() {}
	}
	// Only pgx shows notices on an open connection.
	pgConn := pgConnOf(conn)
	frontend := callOr(reflect.ValueOf(pgConn).MethodByName("Frontend"), pgConn)
	untracer, isPgx := frontend.(interface{ Untrace() })
	if !isPgx {
		return func() {}
	}
	trace := reflect.ValueOf(frontend).MethodByName("Trace")
	options := reflect.New(trace.Type().In(1)).Elem()
	options.FieldByName("SuppressTimestamps").SetBool(true)
	trace.Call([]reflect.Value{reflect.ValueOf(watch), options})
	watch.isWatched = true
	return func() {
		// After a timeout, pgx still uses the frontend, to close it.
		if c, ok := pgConn.(interface{ IsClosed() bool }); !ok || !c.IsClosed() {
			untracer.Untrace()
		}
	}
}

// queryWithNotices is a [RowQuery] that calls [WatchNotices] for its connection.
func queryWithNotices(ctx context.Context, q core.Queryer, text string, args, dest []any) error {
	if db, ok := q.(*sql.DB); ok {
		conn, err := db.Conn(ctx)
		if err != nil {
			return err
		}
		defer conn.Close()
		q = conn
	}
	if conn, ok := q.(*sql.Conn); ok {
		var stop func()
		err := conn.Raw(func(driverConn any) error {
			stop = WatchNotices(ctx, driverConn)
			return nil
		})
		if err != nil {
			return err
		}
		defer conn.Raw(func(any) error { // it fails only if the connection is closed
			stop()
			return nil
		})
	}
	return q.QueryRowContext(ctx, text, args...).Scan(dest...)
}
