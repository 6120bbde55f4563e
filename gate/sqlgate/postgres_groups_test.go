//go:build integration

package sqlgate_test

import (
	"context"
	"path"
	"testing"

	"github.com/jackc/pgx/v5"

	"holdfast/fence"
	"holdfast/gate/sqlgate"
	"holdfast/gate/sqlgate/pgxgate"
)

func TestLockPerCustomer(t *testing.T) {
	s := newPGShop(t, "&default_transaction_isolation=serializable")
	s.exec(`CREATE TABLE orders (customer_id int)`)
	s.must(sqlgate.GuardGroups(t.Context(), s.db, s.schema, "orders", "customer/{customer_id}"))
	pool := newPool(t, s.dsn+"&pool_max_conns=2")
	openMany(t, s.config(), func(c sqlgate.Config) error {
		g, err := pgxgate.New(t.Context(), pool, c)
		if err != nil {
			return err
		}
		defer g.Close()
		return g.Do(t.Context(), armedAt(g, tokenOf(c.Lock, 5)), pgx.TxOptions{}, func(ctx context.Context, tx *pgxgate.Tx) error {
			_, err := tx.Exec(ctx, `INSERT INTO orders VALUES ($1), ($1)`, path.Base(c.Lock))
			return err
		})
	})
	for _, c := range []struct {
		number      uint64
		text, state string
	}{
		{4, `INSERT INTO orders VALUES (1)`, "ZHF15"},
		{5, `INSERT INTO orders VALUES (2)`, "ZHF13"},
		{5, `DELETE FROM orders`, "ZHF13"},
		{5, `UPDATE orders SET customer_id = 2 WHERE customer_id = 1`, "ZHF22"},
		{5, `TRUNCATE orders`, "ZHF22"},
		{6, `DELETE FROM orders WHERE customer_id = 1`, ""},
		{5, `INSERT INTO orders VALUES (1)`, "ZHF15"},
		{5, `INSERT INTO orders VALUES (1); ` + s.carry(tokenOf("customer/2", 5)), "ZHF15"},
	} {
		if c.state == "" {
			s.exec(s.arm(tokenOf("customer/1", c.number)))
		}
		s.wantState(c.state, tokenOf("customer/1", c.number), c.text)
	}
	if _, err := s.db.Exec(`INSERT INTO orders VALUES (1)`); sqlgate.RefusalKind(err) != fence.KindMalformed {
		t.Errorf("a write without a token got %v", err)
	}
	if n := s.value(`SELECT count(*) FROM orders`); n != "62" {
		t.Errorf("there are %s orders, want 62", n)
	}
}
