package sqlgate_test

import (
	"context"
	"errors"
	"fmt"
	"testing"

	"holdfast/gate/sqlgate"
)

// The check of a statement's text cannot see what a trigger does. A holder that raised the
// mark in this way would lock out its lawful successors.
func TestTriggerCannotChangeTheRecord(t *testing.T) {
	s := newShop(t)
	for i, change := range []string{
		fmt.Sprintf(`UPDATE holdfast_gate_mark SET number = 9, token = '%s'`, token(9)),
		`UPDATE holdfast_gate SET active = ''`,
		`UPDATE holdfast_gate SET writes = writes - 1`,
		`UPDATE holdfast_gate SET writes = writes + 1`,
	} {
		if _, err := s.resource.db.Exec(fmt.Sprintf(`CREATE TABLE t%[1]d (v); CREATE TRIGGER t%[1]d AFTER INSERT ON t%[1]d BEGIN %[2]s; END`, i, change)); err != nil {
			t.Fatal(err)
		}
		err := s.gate.Do(t.Context(), armedAt(s.gate, token(5)), func(context.Context, *snap) (stmts, error) {
			return stmts{insert(token(5), "refused"), sqlgate.Exec(fmt.Sprintf(`INSERT INTO t%d VALUES (1)`, i))}, nil
		})
		if !errors.Is(err, sqlgate.ErrStatement) {
			t.Fatalf("a trigger that runs %s: got %v, want ErrStatement", change, err)
		}
	}
	if err := s.write(token(6), "successor"); err != nil {
		t.Fatal(err)
	}
	s.wantValues("successor")
}
