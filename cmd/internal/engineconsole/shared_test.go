package engineconsole

import (
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"holdfast/internal/base/sleep"
)

func TestViewersShareReadsAndErrors(t *testing.T) {
	for _, failure := range []error{nil, errors.New("down")} {
		synctest.Test(t, func(t *testing.T) {
			readsFor := func(viewers int) (reads int) {
				s := share(lockAge, func(ctx context.Context, _ all) (int, error) {
					reads++
					sleep.For(ctx, 100*time.Millisecond)
					return 7, failure
				})
				var watching sync.WaitGroup
				end := time.Now().Add(time.Minute)
				for i := range viewers {
					watching.Go(func() {
						sleep.For(t.Context(), time.Duration(i)*190*time.Millisecond)
						for time.Now().Before(end) {
							if n, err := s.get(all{}); n != 7 || !errors.Is(err, failure) {
								t.Errorf("got %d, %v", n, err)
							}
							sleep.For(t.Context(), lockAge)
						}
					})
				}
				watching.Wait()
				return reads
			}
			if one, ten := readsFor(1), readsFor(10); one < 25 || ten > one {
				t.Errorf("one viewer has caused %d reads, and ten %d", one, ten)
			}
		})
	}
}
