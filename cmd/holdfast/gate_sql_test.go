//go:build integration

package main

import (
	"database/sql"
	"strings"
	"testing"

	"holdfast/cmd/internal/cli/exit"
	"holdfast/internal/testkit/pgtest"
	"holdfast/internal/testkit/testutil"
)

// TestGateSQL guards a table and takes the guard away, each twice; what --print
// shows changes nothing.
func TestGateSQL(t *testing.T) {
	t.Parallel()
	c, err := pgtest.Start()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := c.Stop(); err != nil {
			t.Error(err)
		}
	})
	db, err := sql.Open("pgx", c.DSN("postgres"))
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	if _, err := db.Exec(`CREATE TABLE invoice (id int)`); err != nil {
		t.Fatal(err)
	}
	guarded := func(want bool) {
		t.Helper()
		_, err := db.Exec(`INSERT INTO invoice VALUES (1)`)
		if (err != nil) != want || want && !strings.Contains(err.Error(), "ZHF10") {
			t.Errorf("a write without a token got %v; is the table to be guarded: %t", err, want)
		}
	}
	env := []string{"HOLDFAST_DSN=" + c.DSN("postgres")}
	install := []string{"gate", "sql", "install", "--table", "invoice", "--lock", "invoices"}
	uninstall := []string{"gate", "sql", "uninstall", "--table", "invoice"}
	run(t, 0, env, append(install, "--print")...)
	run(t, exit.Usage, nil, install...)
	run(t, exit.Usage, env, install[:5]...)
	run(t, exit.Usage, env, uninstall[:3]...)
	guarded(false)
	for range 2 {
		run(t, 0, env, install...)
		guarded(true)
	}
	run(t, 0, env, append(install[:5:5], "--lock", "prices")...).says("replaces", `"invoices"`)
	run(t, 0, env, append(uninstall, "--print")...)
	guarded(true)
	for range 2 {
		run(t, 0, env, uninstall...)
		guarded(false)
	}
	rows := append(uninstall[:0:0], "gate", "sql", "install", "--table", "invoice", "--row-token", "fence")
	run(t, exit.Usage, env, rows...)
	run(t, exit.Usage, env, append(rows, "--lock-template", "invoice/{id}", "--lock", "invoices")...)
	run(t, exit.Usage, env, append(rows, "--lock-template", "invoice")...)
	rows = append(rows, "--lock-template", "invoice/{id}")
	run(t, 0, env, append(rows, "--print")...)
	guarded(false)
	run(t, 1, env, rows...).says("no unique index")
	run(t, 0, env, "gate", "sql", "install", "--table", "invoice", "--lock-template", "invoice/{id}")
	guarded(true)
	run(t, 0, env, uninstall...)
	if _, err := db.Exec(`TRUNCATE invoice; ALTER TABLE invoice ADD PRIMARY KEY (id)`); err != nil {
		t.Fatal(err)
	}
	run(t, 0, env, rows...)
	guarded(true)
	run(t, 0, env, uninstall...)
	guarded(false)
}

// Arming must reach the gate that guards the table, not create another one.
func TestArmFindsThePostgresGate(t *testing.T) {
	t.Parallel()
	c, err := pgtest.Start()
	if err != nil {
		t.Fatal(err)
	}
	defer c.Stop()
	dsn := c.DSN("postgres")
	db, err := sql.Open("pgx", dsn)
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	if _, err := db.Exec(`CREATE TABLE invoice (id int); CREATE TABLE orders (customer int)`); err != nil {
		t.Fatal(err)
	}
	env := append(dev(t).on(), "HOLDFAST_DSN="+dsn)
	run(t, 0, env, "gate", "sql", "install", "--schema", "app", "--table", "invoice", "--lock", "invoices")
	run(t, 0, env, "gate", "sql", "install", "--schema", "app", "--table", "orders", "--lock-template", "customer/{customer}")
	arm := func(code int, lock string) {
		t.Helper()
		run(t, code, env, "run", lock, "--", binary(t), "gate", "arm", "--kind", "postgres")
	}
	run(t, 0, env, "run", "invoices", "--arm", "postgres="+dsn, "--", "true")
	run(t, 0, env, "run", "new", "--arm", "postgres="+dsn, "--", "true")
	arm(0, "customer/7")
	arm(0, "unguarded")

	run(t, 0, env, "gate", "init", "--kind", "postgres", "--schema", "holdfast", "--lock", "invoices")
	arm(0, "customer/8")
	arm(exit.Usage, "invoices")
	run(t, 0, env, "gate", "show", "--kind", "postgres", "--lock", "invoices")
	for _, lock := range []string{"invoices", "prices"} {
		run(t, exit.Usage, env, "run", lock, "--arm", "postgres="+dsn, "--", "true").says("holdfast_schema")
		run(t, 0, env, "run", lock, "--arm", "postgres="+dsn+"&holdfast_schema=app", "--", "true")
	}
	var armed string
	err = db.QueryRow(`SELECT string_agg(lock, ' ' ORDER BY lock) FROM app.holdfast_gate_mark WHERE NOT EXISTS (SELECT FROM holdfast.holdfast_gate_mark)`).Scan(&armed)
	if want := "customer/7 customer/8 invoices new prices unguarded"; err != nil || armed != want {
		t.Errorf("armed in schema app alone: %q, %v; want %q", armed, err, want)
	}
}

func TestGateInACopiedDatabase(t *testing.T) {
	t.Parallel()
	c := testutil.Must(pgtest.Start())(t)
	defer c.Stop()
	dsn := c.DSN("postgres")
	db := testutil.OpenDB(t, "pgx", dsn)
	testutil.Must(db.Exec(`CREATE TABLE account (id int PRIMARY KEY); INSERT INTO account VALUES (1)`))(t)
	production, staging := append(dev(t).on(), "HOLDFAST_DSN="+dsn), append(dev(t).on(), "HOLDFAST_DSN="+dsn)
	gate := func(code int, env []string, args string) string {
		t.Helper()
		return run(t, code, env, strings.Fields("gate "+args)...).stdout.String()
	}
	write := func(code int, env []string) {
		t.Helper()
		run(t, code, env, "run", "account/1", "--", "sh", "-c", `psql -X -v ON_ERROR_STOP=1 "$0" -c "CALL holdfast.holdfast_arm('$HOLDFAST_TOKEN')" \
	-c "SELECT holdfast.holdfast_fence('{$HOLDFAST_TOKEN}'); UPDATE account SET id = 1"`, dsn)
	}
	const moveAll, guard = "move --kind postgres --all", "sql install --table account --row-token fence --lock-template account/{id}"
	gate(exit.Missing, staging, moveAll)
	gate(0, production, "init --kind postgres")
	write(0, production)
	gate(0, production, "sql install")
	gate(0, production, "sql install --lock pool --slots 2")
	for _, args := range []string{"sql install --slots 2", "sql install --lock a", "sql install --table= --lock a", moveAll + " --lock a", "move --kind redis --all"} {
		gate(exit.Usage, production, args)
	}
	gate(0, production, guard)
	write(0, production)
	write(1, staging)

	open := testutil.Must(db.Begin())(t)
	testutil.Must(open.Exec(`SELECT holdfast.holdfast_fence(array_agg(token)) FROM holdfast.holdfast_gate_mark`))(t)
	gate(0, staging, moveAll)
	if err := open.Commit(); err == nil || !strings.Contains(err.Error(), "ZHF01") {
		t.Errorf("a transaction from before the move got %v", err)
	}
	write(0, staging)
	write(1, production)

	if out := gate(1, production, moveAll); !strings.Contains(out, "account/1") {
		t.Errorf("the lock that cannot move back is not listed:\n%s", out)
	}
	write(1, production)
	gate(0, production, "move --kind postgres --lock account/1")
	write(0, production)

	testutil.Must(db.Exec(`ALTER TABLE account DISABLE TRIGGER holdfast_guard`))(t)
	for _, disabled := range []bool{true, false} {
		if out := gate(0, production, "show --kind postgres --lock account/1"); strings.Contains(out, "disabled on table account") != disabled {
			t.Errorf("want a disabled guard: %t; got\n%s", disabled, out)
		}
		gate(0, production, guard)
	}
}
