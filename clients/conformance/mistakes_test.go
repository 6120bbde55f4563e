//go:build integration && linux

package conformance

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"holdfast"
	"holdfast/gate/sqlgate"
	"holdfast/internal/testkit/mariatest"
	"holdfast/internal/testkit/testutil"
)

// TestMistakeEndsAGoWait makes a mistake after the gate was opened. A call that retried it would
// end with its context.
func TestMistakeEndsAGoWait(t *testing.T) {
	t.Parallel()
	server := must(mariatest.Start())(t)
	t.Cleanup(func() { check(t, server.Stop()) })
	admin := testutil.OpenDB(t, "mysql", server.DSN(""))
	for name, c := range map[string]struct{ mistake, says string }{
		"password": {"ALTER USER NAME@'127.0.0.1' IDENTIFIED BY 'another'", "Access denied"},
		"table":    {"DROP TABLE NAME.holdfast_gate", "exist"},
		"right":    {"REVOKE EXECUTE ON NAME.* FROM NAME@'127.0.0.1'", "denied"},
	} {
		t.Run(name, func(t *testing.T) {
			s := newStage(t, language{})
			s.use(shared, "")
			execute := func(statement string) { must(admin.Exec(strings.ReplaceAll(statement, "NAME", s.lock)))(t) }
			execute("CREATE DATABASE NAME")
			execute("GRANT SELECT, INSERT, UPDATE, DELETE, EXECUTE ON NAME.* TO NAME@'127.0.0.1' IDENTIFIED BY 'secret'")
			check(t, sqlgate.InstallMySQL(s.ctx, testutil.OpenDB(t, "mysql", server.DSN(s.lock))))
			db := testutil.OpenDB(t, "mysql", fmt.Sprintf("%s:secret@tcp(127.0.0.1:%d)/%[1]s", s.lock, server.Port()))
			gate := must(sqlgate.NewMySQL(s.ctx, db, sqlgate.Config{Lock: s.lock, Logger: quiet, Bound: patience / 2}))(t)
			db.SetMaxIdleConns(0)
			execute(c.mistake)
			ctx, cancel := context.WithTimeout(s.ctx, patience)
			defer cancel()
			_, err := s.rival.Locker().Acquire(ctx, s.lock, holdfast.Arm(gate), holdfast.WaitAtMost(time.Hour))
			if err == nil || ctx.Err() != nil || !strings.Contains(err.Error(), c.says) {
				t.Errorf("got %v, want %q at once", err, c.says)
			}
		})
	}
}
