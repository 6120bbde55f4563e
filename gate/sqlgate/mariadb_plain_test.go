//go:build integration

package sqlgate_test

import (
	"context"
	"os"
	"regexp"
	"strings"
	"testing"

	"holdfast/fence"
	"holdfast/gate/sqlgate"
)

// mariaRecipe returns the statements by which docs/gates-sql.md tells programs in
// other languages to arm and to write.
func mariaRecipe(t *testing.T) (arm, write []string) {
	t.Helper()
	text, err := os.ReadFile("../../docs/gates-sql.md")
	if err != nil {
		t.Fatal(err)
	}
	_, recipe, _ := strings.Cut(string(text), "<!-- TestMariaDBAnotherLanguage")
	blocks := regexp.MustCompile("(?s)```sql\n(.*?)```").FindAllStringSubmatch(recipe, 2)
	if len(blocks) != 2 {
		t.Fatalf("docs/gates-sql.md has %d of 2 blocks", len(blocks))
	}
	split := func(block string) []string {
		return strings.Split(strings.ReplaceAll(block, "\nSET", "\n\nSET"), "\n\n")
	}
	return split(blocks[0][1]), split(blocks[1][1])
}

// A program in another language and a gate keep each other's late writes out.
func TestMariaDBAnotherLanguage(t *testing.T) {
	s := newMariaShop(t)
	s.exec(`CREATE TABLE invoice (id int PRIMARY KEY, paid bool)`)
	arm, write := mariaRecipe(t)
	run := func(number uint64, texts []string) error {
		conn, err := s.db.Conn(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		for _, text := range append(arm[:2:2], texts...) { // the settings are the session's
			text = strings.ReplaceAll(text, "TOKEN'", token(number).String()+"'")
			text = strings.Replace(text, "UPDATE invoice SET paid = TRUE WHERE id = 1", "INSERT INTO ledger (token, value) VALUES (@token, 'plain')", 1)
			if _, err := conn.ExecContext(t.Context(), text); err != nil {
				_, _ = conn.ExecContext(t.Context(), `ROLLBACK`)
				return err
			}
		}
		_, err = conn.ExecContext(t.Context(), `SET autocommit = 1`)
		return err
	}
	want := func(err error, passes bool, state string) {
		t.Helper()
		if (err == nil) != passes || err != nil && !strings.Contains(err.Error(), state) {
			t.Errorf("got %v; want it to pass: %t, else %s", err, passes, state)
		}
	}
	want(run(33, arm[2:]), true, "")
	want(run(33, write), true, "")
	err := s.gate.Do(t.Context(), token(33), nil, func(ctx context.Context, tx *sqlgate.MariaTx) error {
		want(run(34, arm[2:]), true, "")
		return put(ctx, tx, 33, "late")
	})
	if fence.KindOf(err) != fence.KindStale {
		t.Errorf("the gate let a write in after the other program had armed: %v", err)
	}
	want(run(33, arm[2:]), false, "ZHF15")
	want(run(33, write), false, "ZHF01")
	want(run(34, write), true, "")
	if err := s.write(35, "by the gate"); err != nil {
		t.Error(err)
	}
	want(run(34, write), false, "ZHF01")
	s.wantValues("plain", "plain", "by the gate")
}
