package sqlgate_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"holdfast/fence"
	"holdfast/gate/sqlgate"
)

// Only a full pool is waited for beyond the bound.
func TestDoFailsAfterTheBoundIfANewConnectionIsBlocked(t *testing.T) {
	dsn := "file:" + newPath(t) + "?_pragma=journal_mode(WAL)"
	synctest.Test(t, func(t *testing.T) {
		db, c := open(t, dsn), config()
		c.Bound = 0
		g, err := sqlgate.New(t.Context(), db, c)
		if err != nil {
			t.Fatal(err)
		}
		db.SetMaxIdleConns(0)
		if _, err := open(t, dsn+"&_pragma=locking_mode(EXCLUSIVE)").Exec("CREATE TABLE other (x)"); err != nil {
			t.Fatal(err)
		}
		began := time.Now()
		err = g.Do(t.Context(), token(5), func(context.Context, *snap) (stmts, error) { return nil, nil })
		if took := time.Since(began); !errors.Is(err, fence.ErrUndrained) || took.Round(time.Second) != sqlgate.DefaultBound {
			t.Errorf("got %v after %v", err, took)
		}
	})
}
