//go:build integration

package compat

import (
	"crypto/rand"
	"database/sql"
	"encoding/json"
	"testing"
)

// A misreader stores names as the Go client of 0.13.0 did. It sends their UTF-8 on a connection
// that names no encoding, so the database takes the bytes for its own encoding, or the pool's.
type misreader struct {
	t  *testing.T
	db *sql.DB
}

func newMisreader(t *testing.T, dsn string) misreader { return misreader{t, openDB(t, "pgx", dsn)} }

// withEngine installs the engine of 0.13.0.
func (m misreader) withEngine(dsn string) misreader {
	run(m.t, nil, "pg_restore", "--exit-on-error", "--dbname", dsn, "testdata/beb20e7f/pglock-jobs.pgdump")
	endOldLeases(m.t, dsn)
	return m
}

// withGate installs the gate of 0.13.0, beside a table "guarded" without a guard.
func (m misreader) withGate(dsn string) misreader {
	lastWithRevision1.runPrintedScript(m.t, dsn)
	must(m.db.Exec(`SELECT holdfast.holdfast_guard_remove('guarded')`))(m.t)
	return m
}

// start begins a run, and returns the function that ends it.
func (m misreader) start(lock, key string) (end func(failed bool), err error) {
	session := rand.Text()
	const open = `INSERT INTO holdfast.holdfast_lock_session VALUES ($1, '1 hour', now(), 'c', 'Ángel', '')`
	must(m.db.Exec(open, session))(m.t)
	const acquire = `SELECT holdfast.holdfast_run_acquire($1, 1, 1, $2, true, $3, false, false, false, 86400000, '')`
	var text []byte
	if err := m.db.QueryRow(acquire, session, lock, key).Scan(&text); err != nil {
		return nil, err
	}
	var answer struct {
		State  string      `json:"state"`
		Number json.Number `json:"number"`
	}
	check(m.t, json.Unmarshal(text, &answer))
	if answer.State != "held" {
		m.t.Fatalf("key %s of %s: %s", key, lock, text)
	}
	return func(failed bool) {
		const release = `SELECT holdfast.holdfast_run_release($1, 1, 1, $2, $3::text::bigint, $4, '', '')`
		must(m.db.Exec(release, session, lock, answer.Number.String(), failed))(m.t)
	}, nil
}

// succeed runs a key.
func (m misreader) succeed(lock, key string) {
	m.t.Helper()
	must(m.start(lock, key))(m.t)(false)
}

func (m misreader) declareDaily(lock string) {
	const declare = `SELECT holdfast.holdfast_job_declare($1, '', '', 86400000, 0, '', false, now())
		FROM holdfast.holdfast_job_enter($1)`
	must(m.db.Exec(declare, lock))(m.t)
}

func (m misreader) arm(lock string, number uint64) error {
	token := tokenOf(lock, number)
	const arm = `SELECT holdfast.holdfast_guard_store_intent($1, $2, $3, 0, $4),
		holdfast.holdfast_guard_store_mark($1, $2, $3, 0, $4, '1 minute', NULL)`
	_, err := m.db.Exec(arm, token.String(), lock, token.Domain.String(), int64(number))
	return err
}
