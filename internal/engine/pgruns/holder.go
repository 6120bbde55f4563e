package pgruns

import (
	"context"
	"encoding/json"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/stdlib"

	"holdfast/internal/base/pgsetup"
	"holdfast/internal/driver"
)

// ReadHolder reads the first holder of a lock, and finds none where the engine has not been used.
// Its errors are not classified. It refuses a standby, whose copy may be of any age, and closes the
// connection to it, so that the pool looks for the primary again.
func ReadHolder(ctx context.Context, conn *pgconn.PgConn, schema, lock string) (driver.ObservedHolder, error) {
	query := InSchema(`SELECT pg_is_in_recovery(), @.holdfast_read_lock($1::text)`, schema)
	row, err := ReadCommitted(ctx, conn, query, []any{lock})
	if IsMissing(err) {
		row, err = ReadCommitted(ctx, conn, PresenceSQL("$1"), []any{schema})
		if err == nil && Presence(row[0]) == Old {
			err = needsMigration(schema)
		}
		return driver.ObservedHolder{}, err
	}
	if err != nil {
		return driver.ObservedHolder{}, err
	}
	isStandby, text := string(row[0]) == "t", row[1]
	if isStandby {
		_ = conn.Close(ctx)
		return driver.ObservedHolder{}, pgsetup.ErrStandby
	}
	var found Lock
	if err := json.Unmarshal(text, &found); err != nil || len(found.Holders) == 0 {
		return driver.ObservedHolder{}, err
	}
	h := found.Holders[0]
	token, err := Token(lock, h.TokenPrefix)
	return driver.ObservedHolder{Token: token, Label: h.Label, Host: h.Host}, err
}

// ReadHolder implements [driver.HolderReader].
func (s Store) ReadHolder(ctx context.Context, lock string) (holder driver.ObservedHolder, _ error) {
	conn, err := s.DB.Conn(ctx)
	if err != nil {
		return holder, classify(err)
	}
	defer conn.Close()
	err = conn.Raw(func(raw any) (err error) {
		holder, err = ReadHolder(ctx, raw.(*stdlib.Conn).Conn().PgConn(), s.Schema, lock)
		return err
	})
	return holder, classify(err)
}
