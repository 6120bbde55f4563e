//go:build integration

package pgoperator_test

import (
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/stdlib"

	"holdfast/internal/engine/pgruns"
	"holdfast/internal/testkit/pgtest"
	"holdfast/internal/testkit/testutil"
	"holdfast/internal/testkit/testwait"
)

// A logRecord has the fields of the engine's records that the tests check.
type logRecord struct {
	Event, Lock, Token, Label, Host, Key, By, Reason, Database string

	Time      time.Time
	ExitCode  int `json:"exit_code"`
	LockCount int `json:"lock_count"`
	Omitted   int
	Locks     []struct{ Lock, Token string }
}

func (r logRecord) String() string {
	text := fmt.Sprint(r.Event, " ", r.Label, " ", r.Host, " ", r.Lock, " ", r.Token, " ", r.Key, " ", r.By, " ", r.Reason)
	for _, l := range r.Locks {
		text += " " + l.Lock + " " + l.Token
	}
	if r.ExitCode != 0 {
		text += fmt.Sprint(" exit ", r.ExitCode)
	}
	return strings.Join(strings.Fields(text), " ")
}

// A loggedDatabase is used by a role that asks for every message, and fails the test if it gets one.
type loggedDatabase struct {
	*database
	read int // records
}

func newLoggedDatabase(t *testing.T) *loggedDatabase {
	d := newDatabase(t)
	testutil.Check(t, d.Store.Upgrade(t.Context(), pgruns.UpgradeOptions{JobRoles: []string{d.name}}))
	address := fmt.Sprintf("postgres://%[1]s@127.0.0.1:%[2]d/%[1]s?client_min_messages=log", d.name, pgtest.Shared(t).Port())
	config := testutil.Must(pgx.ParseConfig(address))(t)
	config.OnNotice = func(_ *pgconn.PgConn, n *pgconn.Notice) { t.Errorf("the client got a notice: %s", n.Message) }
	db := stdlib.OpenDB(*config)
	t.Cleanup(func() { db.Close() })
	d.Store.DB = db
	return &loggedDatabase{database: d}
}

var recordLine = regexp.MustCompile(`(?m)LOG:  holdfast: (.*)$`)

// newRecords returns what the database has logged since the last call.
func (d *loggedDatabase) newRecords() []logRecord {
	server := pgtest.Shared(d.t)
	mark := fmt.Sprintf("end of %s after %d", d.name, len(server.Log()))
	d.exec(`DO $$ BEGIN SET LOCAL client_min_messages = warning; RAISE LOG '` + mark + `'; END $$`)
	testwait.Until(d.t, "the log", func() bool { return strings.Contains(server.Log(), mark) })
	var records []logRecord
	for _, match := range recordLine.FindAllStringSubmatch(server.Log(), -1) {
		var r logRecord
		if json.Unmarshal([]byte(match[1]), &r) == nil && r.Database == d.name {
			records = append(records, r)
		}
	}
	records = records[d.read:]
	d.read += len(records)
	return records
}

const expireAll = `UPDATE @.holdfast_session SET heard = now() - 2 * ttl`

// The engine left no trace of a lost lock, and a job's next success erased why it had not started.
func TestDatabaseLogsEachLossOnce(t *testing.T) {
	t.Parallel()
	const (
		acquire   = `SELECT @.holdfast_acquire('s', 0, 1, 'job', false)`
		release   = `SELECT @.holdfast_release('s', 0, 1, NULL)`
		starting  = `SELECT @.holdfast_acquire('s', 0, 1, 'job', false, of_key => 'k')`
		confirm   = `SELECT @.holdfast_confirm('job', 1, true)`
		succeed   = `SELECT @.holdfast_release('s', 0, 1, 'job', 1, 'succeeded', 0)`
		fail      = `SELECT @.holdfast_release('s', 0, 1, 'job', 1, 'failed', 3)`
		keepalive = `SELECT @.holdfast_keepalive('s')`
		end       = `SELECT @.holdfast_end('s')`
		revoke    = `SELECT @.holdfast_revoke('job', 1, 'ann', false)`
		free      = `SELECT @.holdfast_revoke('job', 1, 'bob', true)`
		limit     = `UPDATE @.holdfast_request SET revoke_at = now() + interval '1 h'`
		reach     = `UPDATE @.holdfast_request SET revoke_at = now()`
		openOther = `SELECT @.holdfast_open(7, 'other', 3600000, 'c', '', '')`
		takeOver  = `SELECT @.holdfast_acquire('other', 0, 1, 'job', false)`
		expired   = "session expired me here job 1"
	)
	d := newLoggedDatabase(t)
	for _, c := range []struct {
		name, want string
		steps      []string
	}{
		{"a healthy hold", "", []string{acquire, limit, keepalive, release, keepalive, end}},
		{"a success", "", []string{starting, confirm, succeed, end}},
		{"a close with a lock", "", []string{acquire, end}},
		{"a late renewal", "", []string{acquire, expireAll, keepalive, release, end}},
		{"an expiry that a new session finds", expired, []string{acquire, expireAll, openOther, takeOver, end}},
		{"an expiry that a waiter finds", expired, []string{acquire, openOther, expireAll + ` WHERE id = 's'`, takeOver, end}},
		{"an expiry that the holder finds", expired, []string{acquire, expireAll, end, openOther}},
		{"an expiry of a run", expired, []string{starting, confirm, expireAll, `SELECT @.holdfast_enter('job')`}},
		{"an expiry without a lock", "session expired me here", []string{expireAll, openOther}},
		{"an expiry of a waiter", "session expired me here", []string{openOther, takeOver, acquire, expireAll + ` WHERE id = 's'`, end}},
		{"a revocation", "revoked me here job 1 ann", []string{starting, confirm, revoke, revoke, keepalive, fail, keepalive, end}},
		{"a revocation at once", "revoked me here job 1 ann", []string{acquire, strings.Replace(revoke, "false", "true", 1), keepalive}},
		{"a second operator", "revoked me here job 1 ann freed me here job 1 bob", []string{acquire, revoke, free, free}},
		{"a maximum hold", "maximum hold reached me here job 1", []string{starting, confirm, limit, reach, keepalive, keepalive, fail}},
		{"a failure", "run failed me here job 1 k exit 3", []string{starting, confirm, fail, fail}},
		{"a failure to start", "run did not start me here job k no file", []string{
			`SELECT @.holdfast_start_failed('job', 'k', 'me', 'here', 'no file', 86400000)`, starting, confirm, succeed,
		}},
		{"a grant that is given back", "run did not start me here job k its holder gave the lock back or lost it before the start", []string{
			starting, `SELECT @.holdfast_confirm('job', 1, false)`, release,
		}},
	} {
		d.reset()
		d.exec(`SELECT @.holdfast_open(7, 's', 3600000, 'c', 'me', 'here')`)
		for _, step := range c.steps {
			d.exec(step)
		}
		if got := fmt.Sprint(d.newRecords()); got != "["+c.want+"]" {
			t.Errorf("%s: the log has %s, want [%s]", c.name, got, c.want)
		}
	}
}

// A minimum only keeps a job's lock closed, so its expiry is no loss.
func TestAMinimumExpiresWithoutARecord(t *testing.T) {
	t.Parallel()
	d := newLoggedDatabase(t)
	d.exec(`SELECT @.holdfast_open(7, id, 3600000, id, id, '')
FROM unnest(ARRAY['plain', 'minimum']) AS id`)
	d.exec(`SELECT @.holdfast_acquire(id, 0, 1, id, false, of_kind => id)
FROM unnest(ARRAY['plain', 'minimum']) AS id`)
	d.exec(expireAll + `; SELECT @.holdfast_open(7, 'other', 3600000, 'c', '', '')`)
	if records := d.newRecords(); fmt.Sprint(records) != "[session expired plain plain 1]" || records[0].Omitted != 0 {
		t.Errorf("want only the plain session's record, got %#v", records)
	}
	var sessions string
	const query = `SELECT to_json(string_agg(id, ' ')) FROM @.holdfast_session`
	testutil.Check(t, d.Store.Query(t.Context(), &sessions, query))
	if sessions != "other" {
		t.Errorf("the sessions are %q, want only the new one", sessions)
	}
}

// An expiry may be found hours later.
func TestLogDatesAnExpiryByItsLease(t *testing.T) {
	t.Parallel()
	d := newLoggedDatabase(t)
	d.exec(`SELECT @.holdfast_open(7, 's', 60000, 'c', 'me', 'here')`)
	d.exec(`UPDATE @.holdfast_session SET heard = '2020-01-15 02:13Z'; SELECT @.holdfast_end('s')`)
	want := time.Date(2020, time.January, 15, 2, 14, 0, 0, time.UTC)
	if records := d.newRecords(); len(records) != 1 || !records[0].Time.Equal(want) {
		t.Errorf("want one record of %v, got %#v", want, records)
	}
}

func TestAQueueLogsAtMostTenRecords(t *testing.T) {
	t.Parallel()
	const open = `SELECT @.holdfast_open(7, 's' || i, 3600000, 'c', 'l' || i, '') FROM generate_series(1, 25) AS i`
	d := newLoggedDatabase(t)
	want := func(name string, count, omitted int) []logRecord {
		t.Helper()
		records := d.newRecords()
		if len(records) != count || records[count-1].Omitted != omitted {
			t.Fatalf("%s: want %d records and %d omitted: %#v", name, count, omitted, records)
		}
		return records
	}

	d.exec(open + ";" + expireAll)
	for i, count := range []int{10, 10, 5} {
		d.exec(`SELECT @.holdfast_open(7, $1, 3600000, 'c', '', '')`, fmt.Sprint("new", i))
		want("a new session", count, 0)
	}

	d.exec(open + `; SELECT @.holdfast_acquire('s25', i, 1, 'lock' || i, false) FROM generate_series(1, 30) AS i`)
	d.exec(`SELECT @.holdfast_acquire('s' || i, 0, 1, 'lock1', false) FROM generate_series(1, 24) AS i`)
	d.exec(expireAll + ` WHERE id LIKE 's%'`)
	d.exec(`SELECT @.holdfast_acquire('new0', 0, 1, 'lock1', false)`)
	if first := want("a dead queue", 10, 15)[0]; first.Label != "l25" || first.LockCount != 30 || len(first.Locks) != 16 {
		t.Errorf("the first record is not the holder's, with 16 of its 30 locks: %#v", first)
	}

	d.exec(`SELECT @.holdfast_acquire('new1', i, 1, 'many' || i, false) FROM generate_series(1, 25) AS i`)
	d.exec(`UPDATE @.holdfast_request SET revoke_at = now() WHERE session = 'new1' AND lane <= 12`)
	d.exec(`SELECT @.holdfast_keepalive('new1')`)
	want("maximum holds", 10, 2)
}

func TestLogRecordStaysOneLineOfText(t *testing.T) {
	t.Parallel()
	const text = "a\nLOG:  b\r\x1b[2J\"\\%s'é"
	d := newLoggedDatabase(t)
	d.exec(`SELECT @.holdfast_open(7, 's', 3600000, 'c', $1, $2)`, text, "a\x7f\u009b\u2028\u202eb")
	d.exec(`SELECT @.holdfast_acquire('s', 0, 1, $1, false)`, text)
	d.exec(expireAll + `; SELECT @.holdfast_end('s')`)
	records := d.newRecords()
	if !slices.ContainsFunc(records, func(r logRecord) bool { return r.Label == text && r.Locks[0].Lock == text && r.Host == "a____b" }) {
		t.Errorf("the log has %#v", records)
	}
}

// The second byte of "ß" was taken for a control character.
func TestLogKeepsNamesInASQLASCIIDatabase(t *testing.T) {
	t.Parallel()
	other := emptyDatabase(t)
	other.exec(`CREATE DATABASE {name}_ascii TEMPLATE template0 ENCODING 'SQL_ASCII' LOCALE 'C'`)
	defer other.exec(`DROP DATABASE {name}_ascii WITH (FORCE)`)
	d := &loggedDatabase{database: &database{t: t, name: other.name + "_ascii"}}
	d.Store = pgruns.Store{DB: testutil.OpenDB(t, "pgx", pgtest.Shared(t).DSN(d.name)), Schema: other.Store.Schema}
	defer d.Store.DB.Close()
	testutil.Check(t, d.Store.Require(t.Context()))
	d.exec(`SELECT @.holdfast_open(7, 's', 3600000, 'c', 'größe', 'h')`)
	d.exec(expireAll + `; SELECT @.holdfast_end('s')`)
	if records := d.newRecords(); len(records) != 1 || records[0].Label != "größe" {
		t.Errorf("the log has %#v", records)
	}
}
