package door

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"holdfast/fence"
	"holdfast/internal/testkit/testutil"
)

// With marks that can be lost, as those in PostgreSQL can, a request has a context of its
// own. The gate cancels it after every request, which must not count as a cancellation.
func TestAfterCancelWithMarksThatCanBeLost(t *testing.T) {
	const afterCancel = 20 * time.Second
	for ending, want := range map[string]time.Duration{"completed": 0, "cancelled": afterCancel, "marks lost": afterCancel} {
		synctest.Test(t, func(t *testing.T) {
			marks := MemoryMarks()
			ownership := newTenure(time.Now(), time.Hour)
			marks.tenure.Store(ownership)
			d := testutil.Must(New(t.Context(), Config{Lock: "invoices", Marks: marks, AfterCancel: afterCancel, Bound: time.Minute}))(t)
			token := fence.Token{Domain: fence.Domain{1}, Incarnation: 2, Lock: "invoices", Mode: fence.Exclusive, Number: 1}
			testutil.Check(t, d.Arm(t.Context(), token))
			visit := testutil.Must(d.Enter(t.Context(), token))(t)
			request, cancel := context.WithCancel(t.Context())
			defer cancel()
			work, done := visit.Context(request)
			switch ending {
			case "cancelled":
				cancel()
			case "marks lost":
				ownership.end(ErrLost)
				<-work.Done()
				marks.resume(newTenure(time.Now(), time.Hour))
			}
			done()
			visit.Leave()

			began := time.Now()
			token.Number++
			testutil.Check(t, d.Arm(t.Context(), token))
			if took := time.Since(began); took != want {
				t.Errorf("%s: arming took %v, want %v", ending, took, want)
			}
		})
	}
}
