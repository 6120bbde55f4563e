package sqlgate_test

import (
	"fmt"
	"sync"
	"testing"
	"time"

	"holdfast/gate/sqlgate"
)

// openMany opens a gate for each of many locks at once.
func openMany(t *testing.T, c sqlgate.Config, open func(sqlgate.Config) error) {
	var all sync.WaitGroup
	for i := range 32 {
		c := c
		c.Lock, c.Bound = fmt.Sprint("customer/", i), 20*time.Second
		all.Go(func() {
			if err := open(c); err != nil {
				t.Errorf("%s: %v", c.Lock, err)
			}
		})
	}
	all.Wait()
}

func TestManyGatesOnASmallPool(t *testing.T) {
	t.Parallel()
	db := openDB(t, newPath(t))
	db.SetMaxOpenConns(2)
	openMany(t, config(), func(c sqlgate.Config) error {
		_, err := sqlgate.New(t.Context(), db, c)
		return err
	})
}
