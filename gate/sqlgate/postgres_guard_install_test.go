//go:build integration

package sqlgate_test

import (
	"log/slog"
	"os/exec"
	"strings"
	"testing"
	"time"

	"holdfast/fence"
	"holdfast/gate/sqlgate"
	"holdfast/internal/testkit/pgtest"
)

// psql runs a text as a person would.
func psql(t *testing.T, dsn, text string) error {
	t.Helper()
	cmd := exec.Command("psql", "--no-psqlrc", "--quiet", "--set", "ON_ERROR_STOP=1", dsn)
	cmd.Stdin = strings.NewReader(text)
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Logf("%s", out)
	}
	return err
}

// The printed migration makes everything in an empty database, twice as well as
// once; gates work with what it made; and the recipe of the documentation, in
// plain SQL, passes it.
func TestGuardTableSQL(t *testing.T) {
	dsn := pgtest.Shared(t).Database(t)
	db := openPG(t, dsn)
	if _, err := db.Exec(`CREATE TABLE invoice (id int, paid boolean); INSERT INTO invoice VALUES (1, false)`); err != nil {
		t.Fatal(err)
	}
	text, err := sqlgate.GuardTableSQL(sqlgate.Config{Lock: "invoices"}, "public.invoice")
	if err != nil {
		t.Fatal(err)
	}
	for range 2 {
		if err := psql(t, dsn, text); err != nil {
			t.Fatal(err)
		}
	}
	recipe := codeBlocks(t, "postgresql-reference", "Plain SQL", "sql")[0]
	run := func(token fence.Token) error {
		return psql(t, dsn, strings.ReplaceAll(recipe, "TOKEN", token.String()))
	}
	if err := run(token(33)); err != nil {
		t.Fatalf("the recipe does not run: %v\n%s", err, recipe)
	}
	var paid bool
	if err := db.QueryRow(`SELECT paid FROM invoice`).Scan(&paid); err != nil || !paid {
		t.Errorf("the recipe has not written: %t, %v", paid, err)
	}
	if run(token(32)) == nil {
		t.Error("the recipe runs with an old token")
	}
	gate, err := sqlgate.NewPostgres(t.Context(), db, sqlgate.Config{Lock: "invoices", Bound: 20 * time.Second, Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatalf("the printed tables are not those of the gate: %v", err)
	}
	if err := gate.Arm(t.Context(), token(32)); fence.KindOf(err) != fence.KindStale {
		t.Errorf("arming 32 after the recipe with 33 got %v", err)
	}
	for range 2 {
		if err := sqlgate.UnguardTable(t.Context(), db, "", "invoice"); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := db.Exec(`DELETE FROM invoice`); err != nil {
		t.Errorf("after it was taken away: %v", err)
	}
	if err := sqlgate.UnguardTable(t.Context(), db, "elsewhere", "invoice"); err != nil {
		t.Errorf("where nothing was installed: %v", err)
	}
}

// A role with no more than the documented grants can write with a token, and
// can neither write without one nor take the triggers away.
func TestGuardedTableForANormalRole(t *testing.T) {
	s := newGuardedShop(t)
	role := s.schema + "_app"
	for _, text := range []string{
		`CREATE ROLE ` + role, `GRANT USAGE ON SCHEMA ` + s.schema + ` TO ` + role, `GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA ` + s.schema + ` TO ` + role,
	} {
		s.exec(text)
	}
	as := func(text string) error {
		_, err := s.db.Exec(`BEGIN; SET LOCAL ROLE ` + role + `; ` + text + `; COMMIT`)
		_, _ = s.db.Exec(`ROLLBACK`)
		return err
	}
	if err := as(`DELETE FROM part`); sqlgate.RefusalKind(err) != fence.KindMalformed {
		t.Errorf("without a token: %v", err)
	}
	if err := as(s.carry(token(33)) + `; INSERT INTO part VALUES (5, 'mine')`); err != nil {
		t.Errorf("with a token: %v", err)
	}
	for _, text := range []string{`SET LOCAL session_replication_role = replica`, `ALTER TABLE part DISABLE TRIGGER holdfast_guard`, `DROP TRIGGER holdfast_guard ON part`} {
		if as(text) == nil {
			t.Errorf("a normal role may %s", text)
		}
	}
}

// What cannot be guarded, or makes no sense, is refused with nothing changed.
func TestGuardTableRefuses(t *testing.T) {
	s := newGuardedShop(t)
	for _, table := range []string{"", "seen", "no_such_table", "part; DROP TABLE part", "'); DROP TABLE part; --"} {
		if err := sqlgate.GuardTable(t.Context(), s.db, s.config(), table); err == nil {
			t.Errorf("%q was guarded", table)
		}
	}
	if _, err := sqlgate.GuardTableSQL(sqlgate.Config{Schema: "a b", Lock: "invoices"}, "part"); err == nil {
		t.Error("a bad schema was taken")
	}
	if _, err := sqlgate.GuardTableSQL(sqlgate.Config{}, "part"); err == nil {
		t.Error("no lock was taken")
	}
	s.exec(`SELECT * FROM part`)
}
