//go:build integration

package modeltest

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"holdfast/internal/engine/pgruns"
	"holdfast/internal/testkit/pgtest"
	"holdfast/internal/testkit/testutil"
)

const (
	schema  = "holdfast"
	channel = "waiters"
	// vacuumEvery is the number of histories after which their dead rows would slow the next one.
	vacuumEvery = 4
)

// A database has the engine's SQL, and runs one history at a time.
type database struct {
	ctx       context.Context
	conn      *pgx.Conn
	tables    []string
	resets    int
	usesLists bool            // for the calls that clients make in lists
	aging     string          // moves every stored time back by a tick
	emptying  string          // removes what a history has left
	notified  map[string]bool // the names of the requests that were notified of a grant
	err       error           // the first of this history; later statements are left out
}

func newDatabase(t *testing.T) *database {
	dsn := pgtest.Shared(t).Database(t)
	store := pgruns.Store{DB: testutil.OpenDB(t, "pgx", dsn), Schema: schema}
	if err := store.Install(t.Context()); err != nil {
		t.Fatal(err)
	}
	d := &database{ctx: t.Context()}
	config := testutil.Must(pgx.ParseConfig(dsn))(t)
	config.OnNotification = func(_ *pgconn.PgConn, n *pgconn.Notification) { d.notified[n.Payload] = true }
	d.conn = testutil.Must(pgx.ConnectConfig(t.Context(), config))(t)
	t.Cleanup(func() { d.conn.Close(context.Background()) })
	d.exec("LISTEN " + channel)
	d.exec("SET plan_cache_mode = force_generic_plan; SET jit = off") // planning would take most of the time
	d.exec(string(testutil.Must(os.ReadFile("../testdata/listed.sql"))(t)))
	d.prepareTables()
	if d.err != nil {
		t.Fatal(d.err)
	}
	return d
}

// prepareTables derives the statements that age and empty the tables from the catalogue.
func (d *database) prepareTables() {
	var times map[string][]string
	d.query(&times, `SELECT json_object_agg(table_name, columns) FROM (
		SELECT table_name, json_agg(column_name) FILTER (WHERE data_type = 'timestamp with time zone') AS columns
		FROM information_schema.columns JOIN information_schema.tables USING (table_schema, table_name)
		WHERE table_schema = $1 AND table_type = 'BASE TABLE' AND table_name <> 'holdfast_epoch'
		GROUP BY table_name) AS tables`, schema)
	for table, columns := range times {
		d.emptying += fmt.Sprintf("DELETE FROM @.%s;", table)
		d.tables = append(d.tables, table)
		var changes []string
		for _, c := range columns {
			changes = append(changes, fmt.Sprintf("%[1]s = %[1]s - interval '%d ms'", c, tick.Milliseconds()))
		}
		if len(changes) > 0 {
			d.aging += fmt.Sprintf("UPDATE @.%s SET %s;", table, strings.Join(changes, ", "))
		}
	}
}

// reset empties the tables.
func (d *database) reset() {
	d.err, d.notified = nil, map[string]bool{}
	d.exec(d.emptying)
	if d.resets++; d.resets%vacuumEvery == 0 {
		d.exec(`VACUUM @.` + strings.Join(d.tables, ", @."))
	}
}

func (d *database) exec(statement string, args ...any) {
	if d.err == nil {
		_, d.err = d.conn.Exec(d.ctx, pgruns.InSchema(statement, schema), args...)
	}
}

// query decodes the JSON that a statement selects into result, which stays as it is for NULL.
func (d *database) query(result any, statement string, args ...any) {
	var text []byte
	if d.err == nil {
		d.err = d.conn.QueryRow(d.ctx, pgruns.InSchema(statement, schema), args...).Scan(&text)
	}
	if d.err == nil && text != nil {
		d.err = json.Unmarshal(text, result)
	}
}

// call calls one of the engine's functions in a transaction of its own.
func (d *database) call(result any, function string, args ...any) {
	parameters := make([]string, len(args))
	for i := range args {
		parameters[i] = fmt.Sprint("$", i+1)
	}
	name := "@.holdfast_" + function
	if d.usesLists && slices.Contains([]string{"acquire", "confirm", "release"}, function) {
		name = "public.listed_" + function
	}
	d.query(result, fmt.Sprintf("SELECT to_json(%s(%s))", name, strings.Join(parameters, ", ")), args...)
}

// fail ends the history, unless it has failed already.
func (d *database) fail(format string, args ...any) {
	if d.err == nil {
		d.err = fmt.Errorf(format, args...)
	}
}
