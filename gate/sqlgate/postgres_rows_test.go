//go:build integration

package sqlgate_test

import (
	"database/sql"
	"fmt"
	"strings"
	"testing"

	"holdfast/fence"
	"holdfast/gate/sqlgate"
)

const accounts = `CREATE TABLE account (branch text, id int, balance int, PRIMARY KEY (branch, id)) PARTITION BY LIST (branch);
CREATE TABLE account_north PARTITION OF account FOR VALUES IN ('north');
CREATE TABLE account_south PARTITION OF account FOR VALUES IN ('south');
INSERT INTO account VALUES ('north', 1, 10), ('north', 2, 20), ('south', 1, 30)`

// newBank has a table whose rows are guarded one by one.
func newBank(t *testing.T) *pgShop {
	t.Helper()
	s := newPGShop(t, "")
	s.exec(accounts)
	for range 2 {
		if err := sqlgate.GuardRows(t.Context(), s.db, s.schema, "account", sqlgate.Rows{Token: "fence", Lock: "100%/{branch}/{id}"}); err != nil {
			t.Fatal(err)
		}
	}
	return s
}

// rowToken is a token of the lock of one account.
func rowToken(account string, n uint64) fence.Token {
	t := token(n)
	t.Lock = "100%/" + account
	return t
}

// as runs a text in a transaction that carries a token.
func (s *pgShop) as(t fence.Token, level sql.IsolationLevel, text string) error {
	s.T.Helper()
	tx, err := s.db.BeginTx(s.Context(), &sql.TxOptions{Isolation: level})
	if err != nil {
		s.Fatal(err)
	}
	defer tx.Rollback()
	if _, err := tx.Exec(s.carry(t) + `; ` + text); err != nil {
		return err
	}
	return tx.Commit()
}

// Each row has a mark of its own: lower tokens are refused, equal ones pass,
// higher ones raise it once they are armed; and tokens that are not this row's never do.
func TestGuardedRows(t *testing.T) {
	s := newBank(t)
	const one = `UPDATE account SET balance = balance + 1 WHERE branch = 'north' AND id = 1`
	fork, shared, revocation, elsewhere, slot := rowToken("north/1", 34), rowToken("north/1", 40), rowToken("north/1", 40), rowToken("north/1", 40), rowToken("north/1", 40)
	fork.Incarnation++
	shared.Mode, revocation.Mode, elsewhere.Domain, slot.Slot = fence.Shared, fence.Revocation, fence.Domain{9}, 1
	for i, c := range []struct {
		token fence.Token
		text  string
		kind  fence.Kind
	}{
		{rowToken("north/1", 33), one, fence.KindNone},
		{rowToken("north/1", 34), one, fence.KindNone},
		{rowToken("north/1", 33), one, fence.KindStale},
		{rowToken("north/1", 34), one, fence.KindNone},
		{rowToken("north/1", 33), strings.Replace(one, "balance + 1", "0, fence = NULL", 1), fence.KindStale},
		{rowToken("north/1", 33), `INSERT INTO account VALUES ('north', 1, 0) ON CONFLICT (branch, id) DO UPDATE SET balance = 0`, fence.KindStale},
		{fork, one, fence.KindFork},
		{shared, one, fence.KindShared},
		{revocation, one, fence.KindRevocation},
		{elsewhere, one, fence.KindDomain},
		{slot, one, fence.KindSlot},
		{rowToken("north/2", 40), one, fence.KindLock},
		{rowToken("north/2", 1), `UPDATE account_north SET balance = 21 WHERE id = 2`, fence.KindNone}, // north/1 is at 34
		{rowToken("south/7", 2), `INSERT INTO account VALUES ('south', 7, 70)`, fence.KindNone},
		{rowToken("south/7", 1), `UPDATE account SET balance = 0 WHERE id = 7`, fence.KindStale},
		{rowToken("south/8", 2), `INSERT INTO account VALUES ('south', 9, 70)`, fence.KindLock},
		{rowToken("north/1", 41), `UPDATE account SET balance = 0`, fence.KindLock}, // all rows
	} {
		if c.kind == fence.KindNone {
			s.exec(s.arm(c.token))
		}
		if err := s.as(c.token, levels[i%len(levels)], c.text); sqlgate.RefusalKind(err) != c.kind || (err == nil) != (c.kind == fence.KindNone) {
			t.Errorf("%d: %s with %s got %v; want kind %s", i, c.text, c.token, err, c.kind)
		}
	}
	for _, text := range []string{`DELETE FROM account WHERE id = 1`, `TRUNCATE account`, `TRUNCATE account_north`, `UPDATE account SET id = 5 WHERE branch = 'north' AND id = 1`, `UPDATE account SET branch = 'south', id = 5 WHERE branch = 'north' AND id = 1`} {
		if err := s.as(rowToken("north/1", 50), sql.LevelDefault, text); err == nil || !strings.Contains(err.Error(), "ZHF22") {
			t.Errorf("%s, which would lose a mark, got %v", text, err)
		}
	}
	if _, err := s.db.Exec(one); sqlgate.RefusalKind(err) != fence.KindMalformed {
		t.Errorf("a write without a token got %v", err)
	}
	var got string
	if err := s.db.QueryRow(`SELECT string_agg(concat_ws(' ', branch, id, balance, split_part(fence, '@', 1)), ', ' ORDER BY branch, id) FROM account`).Scan(&got); err != nil || got != "north 1 13 34, north 2 21 1, south 1 30, south 7 70 2" {
		t.Errorf("the accounts are %q, %v", got, err)
	}
	s.exec(`ALTER TABLE account DISABLE TRIGGER holdfast_guard; UPDATE account SET fence = 'damaged'; ALTER TABLE account ENABLE ALWAYS TRIGGER holdfast_guard`)
	if err := s.as(rowToken("north/1", 50), sql.LevelDefault, one); sqlgate.RefusalKind(err) != fence.KindRecord {
		t.Errorf("a row with a damaged mark got %v", err)
	}
	if err := sqlgate.UnguardTable(t.Context(), s.db, s.schema, "account"); err != nil {
		t.Fatal(err)
	}
	s.exec(one)
}

// A late writer that has read the row, and waits for a newer one's transaction,
// is refused when that commits, at every isolation level.
func TestGuardedRowsRace(t *testing.T) {
	for _, level := range levels {
		s := newBank(t)
		const pay = `UPDATE account SET balance = %d WHERE branch = 'south' AND id = 1`
		s.exec(s.arm(rowToken("south/1", 34)))
		late, err := s.db.BeginTx(t.Context(), &sql.TxOptions{Isolation: level})
		if err != nil {
			t.Fatal(err)
		}
		defer late.Rollback()
		var pid, balance int
		if err := late.QueryRow(`SELECT pg_backend_pid(), balance FROM account WHERE branch = 'south' AND id = 1`).Scan(&pid, &balance); err != nil {
			t.Fatal(err)
		}
		newer, err := s.db.BeginTx(t.Context(), nil)
		if err != nil {
			t.Fatal(err)
		}
		defer newer.Rollback()
		if _, err := newer.Exec(s.carry(rowToken("south/1", 34)) + `; ` + fmt.Sprintf(pay, 34)); err != nil {
			t.Fatal(err)
		}
		done := make(chan error, 1)
		go func() {
			_, err := late.Exec(s.carry(rowToken("south/1", 33)) + `; ` + fmt.Sprintf(pay, 33))
			done <- err
		}()
		s.await(`SELECT EXISTS (SELECT FROM pg_locks WHERE pid = $1 AND NOT granted)`, pid)
		if err := newer.Commit(); err != nil {
			t.Fatal(err)
		}
		if err := <-done; err == nil || sqlgate.RefusalKind(err) != fence.KindStale && !strings.Contains(err.Error(), "40001") {
			t.Errorf("at %s the late writer got %v; want it refused", level, err)
		}
	}
}

// What makes no sense is refused, and changes nothing.
func TestGuardRowsRefuses(t *testing.T) {
	s := newPGShop(t, "")
	s.exec(accounts)
	for _, c := range []struct {
		table string
		rows  sqlgate.Rows
	}{
		{"account", sqlgate.Rows{Token: "fence", Lock: "account"}},
		{"account", sqlgate.Rows{Token: "fence", Lock: "account/{id"}},
		{"account", sqlgate.Rows{Token: "fence", Lock: "account/{no_such_column}"}},
		{"account", sqlgate.Rows{Token: "balance", Lock: "account/{id}"}},
		{"account", sqlgate.Rows{Lock: "account/{id}"}},
		{"no_such_table", sqlgate.Rows{Token: "fence", Lock: "account/{id}"}},
		{"", sqlgate.Rows{Token: "fence", Lock: "account/{id}"}},
	} {
		if err := sqlgate.GuardRows(t.Context(), s.db, s.schema, c.table, c.rows); err == nil {
			t.Errorf("table %q was guarded with %+v", c.table, c.rows)
		}
	}
	s.exec(`DELETE FROM account`)
}
