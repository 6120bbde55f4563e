//go:build integration

package sqlgate_test

import (
	"testing"

	"holdfast/fence"
	"holdfast/gate/sqlgate"
)

// TestGuardRefusal: a program that was refused by a guarded table has what it needs to
// tell the lock service of it.
func TestGuardRefusal(t *testing.T) {
	s := newGuardedShop(t)
	write := func(offered fence.Token) error {
		tx, err := s.db.Begin()
		if err != nil {
			t.Fatal(err)
		}
		defer tx.Rollback()
		if _, err = tx.Exec(s.carry(offered)); err == nil {
			_, err = tx.Exec(`DELETE FROM part`)
		}
		return err
	}
	other := token(34)
	other.Lock = "prices"
	for _, c := range []struct {
		offered fence.Token
		kind    fence.Kind
		lock    string
	}{{token(32), fence.KindStale, token(32).Lock}, {other, fence.KindLock, ""}} {
		err := write(c.offered)
		r, ok := sqlgate.GuardRefusal("part", c.offered, err)
		if !ok || r.Kind != c.kind || r.Lock != c.lock || r.Gate != "part" || r.Use != fence.ToWrite || r.Offered != c.offered || r.Err != err {
			t.Errorf("%v is told as %+v, %v", err, r, ok)
		}
	}
	if r, ok := sqlgate.GuardRefusal("part", token(33), write(token(33))); ok {
		t.Errorf("a write that took effect is told as %+v", r)
	}
}
