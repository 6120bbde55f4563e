package idempotency

import (
	"context"
	"crypto/rand"
	"database/sql"
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"time"

	"holdfast/internal/base/pgsetup"
)

// schema and the statements below are the same for SQLite and PostgreSQL.
const schema = `CREATE TABLE IF NOT EXISTS holdfast_idempotency (
	owner TEXT NOT NULL,      -- whose key it is; empty: of everybody
	name TEXT NOT NULL,       -- the key
	request TEXT NOT NULL,    -- hash of what was asked under it
	begun_at BIGINT NOT NULL, -- in seconds since 1970
	status INTEGER,           -- of the answer; NULL: there is none (yet)
	header TEXT,              -- of the answer, as JSON
	body BYTEA,
	PRIMARY KEY (owner, name)
)`

// Keys stores each key's request hash and response in an SQL table. Several processes
// may share the table.
type Keys struct{ db *sql.DB }

// NewKeys creates the table holdfast_idempotency if it does not exist. db must be a
// SQLite or PostgreSQL database whose driver accepts $1 placeholders. Commits must be
// durable (in SQLite, the default synchronous=FULL, and on macOS also fullfsync=ON), or
// a power failure can lose keys.
//
// Keys never expire. Delete rows by begun_at once their operations can no longer be
// retried.
func NewKeys(ctx context.Context, db *sql.DB) (*Keys, error) {
	err := patient(ctx, func() error { return createTable(ctx, db) })
	if err != nil {
		// Another process may have made it at the same moment, or this one may not.
		var n int
		if db.QueryRowContext(ctx, `SELECT count(*) FROM holdfast_idempotency WHERE owner = '' AND name = ''`).Scan(&n) != nil {
			return nil, fmt.Errorf("idempotency: create table holdfast_idempotency: %w", err)
		}
	}
	return &Keys{db}, nil
}

func createTable(ctx context.Context, db *sql.DB) error {
	if db.QueryRowContext(ctx, `SELECT pg_backend_pid()`).Scan(new(int)) != nil { // SQLite
		_, err := db.ExecContext(ctx, schema)
		return err
	}
	tx, err := db.BeginTx(ctx, nil)
	if err != nil {
		return err
	}
	defer tx.Rollback() // ErrTxDone after a commit
	if err := pgsetup.Create(ctx, tx, schema); err != nil {
		return err
	}
	return tx.Commit()
}

// lastFor bounds how long a caller waits until its answer is remembered.
const lastFor = 10 * time.Second

// patient repeats what SQLite did not begin, because another connection wrote: it
// lets nobody wait unless the DSN says so.
func patient(ctx context.Context, do func() error) error {
	ctx, cancel := context.WithTimeout(ctx, lastFor)
	defer cancel()
	again := time.NewTicker(2 * time.Millisecond)
	defer again.Stop()
	for {
		err := do()
		if err == nil || !strings.Contains(err.Error(), "database is locked") {
			return err
		}
		select {
		case <-ctx.Done():
			return err
		case <-again.C:
		}
	}
}

// A key names a row, on behalf of one request.
type key struct {
	owner, name string
	// claim is unique to the request. It stands in the header column until there
	// is an answer, so that a late or repeated DELETE spares other requests' rows.
	claim string
}

// newClaim returns a claim, in the form of a header without values.
func newClaim() string { return `{"` + rand.Text() + `":[]}` }

const releaseClaim = `DELETE FROM holdfast_idempotency WHERE owner = $1 AND name = $2 AND header = $3 AND status IS NULL`

// An entry is what is remembered of a key.
type entry struct {
	request string
	begun   time.Time
	answer  *answer // nil: there is none
}

// An answer is what a handler said.
type answer struct {
	status int
	header http.Header
	body   []byte
}

// begin takes the key for the caller: mine is true for one caller only. To all
// others it says what is remembered.
func (k *Keys) begin(ctx context.Context, id key, request string) (mine bool, e entry, err error) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), lastFor) // a caller that leaves must not leave a key behind
	defer cancel()
	var res sql.Result
	err = patient(ctx, func() error {
		res, err = k.db.ExecContext(ctx, `INSERT INTO holdfast_idempotency (owner, name, request, begun_at, header) VALUES ($1, $2, $3, $4, $5) ON CONFLICT (owner, name) DO NOTHING`,
			id.owner, id.name, request, time.Now().Unix(), id.claim)
		return err
	})
	if err != nil {
		// Only the reply may have been lost.
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), lastFor)
		defer cancel()
		_, _ = k.db.ExecContext(ctx, releaseClaim, id.owner, id.name, id.claim)
		return false, e, err
	}
	if n, err := res.RowsAffected(); err != nil || n == 1 {
		return err == nil, e, err
	}
	var (
		begun  int64
		status sql.NullInt64
		header sql.NullString
		body   []byte
	)
	err = patient(ctx, func() error {
		return k.db.QueryRowContext(ctx, `SELECT request, begun_at, status, header, body FROM holdfast_idempotency WHERE owner = $1 AND name = $2`, id.owner, id.name).
			Scan(&e.request, &begun, &status, &header, &body)
	})
	if err != nil {
		return false, e, err // no row: it was forgotten this very moment, and the caller asks again
	}
	e.begun = time.Unix(begun, 0)
	if status.Valid {
		e.answer = &answer{status: int(status.Int64), body: body}
		err = json.Unmarshal([]byte(header.String), &e.answer.header)
	}
	return false, e, err
}

// finish remembers the answer to what begin began.
func (k *Keys) finish(ctx context.Context, id key, request string, a *answer) error {
	header, err := json.Marshal(a.header)
	if err != nil {
		return err
	}
	return k.lasting(ctx, `INSERT INTO holdfast_idempotency (owner, name, request, begun_at, status, header, body) VALUES ($1, $2, $3, $4, $5, $6, $7)
ON CONFLICT (owner, name) DO UPDATE SET status = excluded.status, header = excluded.header, body = excluded.body`,
		id.owner, id.name, request, time.Now().Unix(), a.status, string(header), a.body)
}

// forget lets the next request under the key run.
func (k *Keys) forget(ctx context.Context, id key) error {
	return k.lasting(ctx, releaseClaim, id.owner, id.name, id.claim)
}

// retract is forget for a key whose request has stored an answer.
func (k *Keys) retract(ctx context.Context, id key, status int) error {
	const statement = `DELETE FROM holdfast_idempotency WHERE owner = $1 AND name = $2 AND status = $3`
	return k.lasting(ctx, statement, id.owner, id.name, status)
}

// lasting carries out a statement that may take effect twice, and tries again
// for a while if it fails: what a handler did is known here alone.
func (k *Keys) lasting(ctx context.Context, statement string, args ...any) error {
	ctx, cancel := context.WithTimeout(ctx, lastFor)
	defer cancel()
	again := time.NewTicker(lastFor / 100)
	defer again.Stop()
	for {
		_, err := k.db.ExecContext(ctx, statement, args...)
		if err == nil {
			return nil
		}
		select {
		case <-ctx.Done():
			return err
		case <-again.C:
		}
	}
}
