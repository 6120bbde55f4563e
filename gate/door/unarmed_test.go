package door_test

import (
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"holdfast/fence"
	"holdfast/gate/door"
	"holdfast/internal/testkit/testutil"
)

func wantRefused(t *testing.T, d *door.Door, offered fence.Token, kind fence.Kind) {
	t.Helper()
	if _, err := d.Enter(t.Context(), offered); fence.KindOf(err) != kind {
		t.Fatalf("Enter(%s) got %v; want it refused as %s", offered, err, kind)
	}
}

func TestUnarmedTokenMakesLowerOnesStale(t *testing.T) {
	path := filepath.Join(t.TempDir(), "marks.db")
	c := door.Config{Marks: mustOpen(t, path), MaxRequest: time.Hour, Slots: 2}
	mustEnter(t, newDoor(t, c), 32).Leave()
	testutil.Check(t, c.Marks.Close(t.Context()))

	c.Marks = mustOpen(t, path)
	d := newDoor(t, c)
	wantRefused(t, d, token(34), fence.KindUnarmed)
	wantRefused(t, d, token(32), fence.KindStale)
	wantRefused(t, d, token(33), fence.KindStale)
	if err := d.Arm(t.Context(), token(33)); fence.KindOf(err) != fence.KindStale {
		t.Errorf("Arm(33) got %v; want it stale", err)
	}
	otherSlot := token(1)
	otherSlot.Slot = 1
	testutil.Must(armAndEnter(t.Context(), d, otherSlot))(t).Leave()
	mustEnter(t, d, 34).Leave()
}

func TestArmOnWrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newDoor(t, door.Config{Marks: door.MemoryMarks(), ArmOnWrite: true, Bound: time.Minute})
		older := testutil.Must(d.Enter(t.Context(), token(33)))(t)

		// A raise that is given up leaves the older holder in place.
		if _, err := d.Enter(t.Context(), token(34)); d.Answer(err).Kind != door.KindUndrained {
			t.Fatalf("beside an older request, Enter got %v", err)
		}
		testutil.Must(d.Enter(t.Context(), token(33)))(t).Leave()

		began := time.Now()
		time.AfterFunc(time.Second, older.Leave)
		testutil.Must(d.Enter(t.Context(), token(34)))(t).Leave()
		if took := time.Since(began); took != time.Second {
			t.Errorf("Enter took %v; want it to wait for the older request", took)
		}
		wantRefused(t, d, token(33), fence.KindStale)
		if state := testutil.Must(d.Show(t.Context()))(t); state.Mark(token(34).Domain, 0) != token(34) {
			t.Errorf("the marks are %v, want 34", state.Marks)
		}

		expired := token(35)
		expired.Expired = true
		wantRefused(t, d, expired, fence.KindExpired)
		revocation := token(35)
		revocation.Mode = fence.Revocation
		wantRefused(t, d, revocation, fence.KindRevocation)
	})
}
