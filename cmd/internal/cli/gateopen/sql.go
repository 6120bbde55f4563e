package gateopen

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"strings"

	_ "modernc.org/sqlite" // registers the driver

	"holdfast/gate/sqlgate"
)

func openSQLite(ctx context.Context, p Config) (Gate, func(), error) {
	mustExist, options := p.Place, "?mode=rw"
	if p.Create {
		mustExist, options = filepath.Dir(p.Place), "?mode=rwc&_pragma=busy_timeout(5000)&_pragma=journal_mode(WAL)"
	}
	if _, err := os.Stat(mustExist); err != nil {
		return nil, nil, err
	}
	path, err := filepath.Abs(p.Place)
	if err != nil {
		return nil, nil, err
	}
	place := url.URL{Path: path}
	db, err := sql.Open("sqlite", "file:"+place.EscapedPath()+options)
	if err != nil {
		return nil, nil, err
	}
	var there bool
	err = db.QueryRowContext(ctx, `SELECT EXISTS (SELECT 1 FROM main.holdfast_gate WHERE lock = ?)`, p.Lock).Scan(&there)
	if err != nil && strings.Contains(err.Error(), "no such table") {
		err = nil
	}
	if err == nil && !there && !p.Create {
		err = fmt.Errorf("%w in %s", errNoGate, p.Place)
	}
	if err != nil {
		return nil, nil, errors.Join(err, db.Close())
	}
	g, err := sqlgate.New(ctx, db, sqlgate.Config{Lock: p.Lock, Dialect: sqlgate.SQLite, Name: "sqlite", Slots: p.Slots, AllowShared: true, Logger: DiscardLogger()})
	if err != nil {
		return nil, nil, errors.Join(err, db.Close())
	}
	return g, func() { db.Close() }, nil
}
