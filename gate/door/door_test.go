package door_test

import (
	"context"
	"database/sql"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	_ "modernc.org/sqlite"

	"holdfast/fence"
	"holdfast/gate/door"
	"holdfast/internal/testkit/testutil"
)

func token(n uint64) fence.Token {
	return fence.Token{Domain: fence.Domain{1}, Incarnation: 2, Lock: "invoices", Mode: fence.Exclusive, Number: n}
}

func newDoor(t *testing.T, c door.Config) *door.Door {
	t.Helper()
	c.Lock, c.Logger = "invoices", slog.New(slog.DiscardHandler)
	d, err := door.New(t.Context(), c)
	if err != nil {
		t.Fatal(err)
	}
	return d
}

// armAndEnter enters as a holder does.
func armAndEnter(ctx context.Context, d *door.Door, t fence.Token) (*door.Visit, error) {
	if err := d.Arm(ctx, t); err != nil {
		return nil, err
	}
	return d.Enter(ctx, t)
}

func mustEnter(t *testing.T, d *door.Door, n uint64) *door.Visit {
	t.Helper()
	v, err := armAndEnter(t.Context(), d, token(n))
	for errors.Is(err, door.ErrLost) && t.Context().Err() == nil { // the machine is busy
		v, err = armAndEnter(t.Context(), d, token(n))
	}
	if err != nil {
		t.Fatalf("Enter(%d): %v", n, err)
	}
	return v
}

// open opens marks in a file as one process does.
func open(t *testing.T, path string) (*door.Marks, error) {
	db := testutil.OpenDB(t, "sqlite", "file:"+path)
	return door.SQLiteMarks(t.Context(), db)
}

func mustOpen(t *testing.T, path string) *door.Marks {
	t.Helper()
	m, err := open(t, path)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = m.Close(context.Background()) })
	return m
}

func TestNewRefusesBadConfig(t *testing.T) {
	memory, file := door.MemoryMarks(), mustOpen(t, filepath.Join(t.TempDir(), "marks.db"))
	for name, c := range map[string]door.Config{
		"no marks":             {Lock: "a"},
		"no lock":              {Marks: memory},
		"name too long":        {Lock: "a", Marks: memory, Name: strings.Repeat("x", 257)},
		"negative bound":       {Lock: "a", Marks: memory, Bound: -1},
		"no MaxRequest":        {Lock: "a", Marks: file},
		"negative AfterCancel": {Lock: "a", Marks: memory, AfterCancel: -1},
		"long AfterCancel":     {Lock: "a", Marks: memory, AfterCancel: 2 * door.MaxBound},
		"negative SlowFailure": {Lock: "a", Marks: memory, AfterCancel: 1, SlowFailure: -1},
		"only SlowFailure":     {Lock: "a", Marks: memory, SlowFailure: 1},
	} {
		if d, err := door.New(t.Context(), c); !errors.Is(err, fence.ErrMalformed) || d != nil {
			t.Errorf("%s: New gave %v, %v; want nil and ErrMalformed", name, d, err)
		}
	}
}

// Whoever comes with the old token while a raise waits is refused once the
// mark has risen, and let in if the raise was given up.
func TestOldTokenWaitsForTheRaise(t *testing.T) {
	d := newDoor(t, door.Config{Marks: door.MemoryMarks(), Bound: time.Minute})
	for _, given := range []string{"up", "in"} {
		inside := mustEnter(t, d, 1)
		hurried := make(chan struct{})
		inside.OnOvertaken(func() { close(hurried) })
		ctx, giveUp := context.WithCancel(t.Context())
		defer giveUp()
		armed, late := make(chan error, 1), make(chan error, 1)
		go func() { armed <- d.Arm(ctx, token(2)) }()
		<-hurried // the raise waits
		go func() {
			v, err := d.Enter(t.Context(), token(1))
			if err == nil {
				v.Leave()
			}
			late <- err
		}()
		if given == "up" {
			giveUp()
			if err := <-armed; !errors.Is(err, fence.ErrUndrained) || !errors.Is(err, context.Canceled) || !strings.Contains(err.Error(), "token 1 ") {
				t.Fatalf("Arm that was given up got %v; want it undrained, cancelled, by token 1", err)
			}
			if err := <-late; err != nil {
				t.Fatalf("after a raise that was given up the old token got %v", err)
			}
			inside.Leave()
			continue
		}
		inside.Leave()
		if err := <-armed; err != nil {
			t.Fatalf("Arm got %v", err)
		}
		if err := <-late; fence.KindOf(err) != fence.KindStale {
			t.Fatalf("after the raise the old token got %v; want it stale", err)
		}
	}
}

// A holder of one permit that does not end is not in the way of the others.
func TestSlotsDoNotWaitForEachOther(t *testing.T) {
	d := newDoor(t, door.Config{Marks: door.MemoryMarks(), Slots: 2, Bound: time.Minute})
	defer mustEnter(t, d, 1).Leave()
	other := token(1)
	for other.Slot = 1; other.Number < 4; other.Number++ {
		v, err := armAndEnter(t.Context(), d, other)
		if err != nil {
			t.Fatalf("Enter(%s): %v", other, err)
		}
		v.Leave()
	}
}

func TestMarksThatCannotFence(t *testing.T) {
	for name, dsn := range map[string]string{
		"in memory":          ":memory:",
		"journal in memory":  "file:" + filepath.Join(t.TempDir(), "a.db") + "?_pragma=journal_mode(MEMORY)",
		"no journal at all":  "file:" + filepath.Join(t.TempDir(), "b.db") + "?_pragma=journal_mode(OFF)",
		"opened a 2nd time":  "file:" + heldFile(t, ""),
		"2nd time, with WAL": "file:" + heldFile(t, "?_pragma=journal_mode(WAL)"),
	} {
		db, err := sql.Open("sqlite", dsn)
		if err != nil {
			t.Fatal(err)
		}
		if m, err := door.SQLiteMarks(t.Context(), db); !errors.Is(err, door.ErrCannotFence) || m != nil {
			t.Errorf("%s: SQLiteMarks gave %v, %v; want ErrCannotFence", name, m, err)
		}
		db.Close()
	}
}

func heldFile(t *testing.T, options string) string {
	path := filepath.Join(t.TempDir(), "marks.db")
	mustOpen(t, path+options)
	return path
}

// After a clean end nobody waits; after an end with a request inside, a raise
// waits until that request must be over, and an equal token does not.
func TestCloseWithSomebodyInside(t *testing.T) {
	path := filepath.Join(t.TempDir(), "marks.db")
	m := mustOpen(t, path)
	d := newDoor(t, door.Config{Marks: m, MaxRequest: time.Hour})
	mustEnter(t, d, 5).Leave()
	if err := m.Close(t.Context()); err != nil {
		t.Fatal(err)
	}
	if _, err := d.Enter(t.Context(), token(5)); !errors.Is(err, door.ErrClosed) {
		t.Fatalf("Enter after Close got %v", err)
	}

	m = mustOpen(t, path)
	d = newDoor(t, door.Config{Marks: m, MaxRequest: time.Hour})
	mustEnter(t, d, 6)
	if err := m.Close(t.Context()); err == nil || !strings.Contains(err.Error(), "1 requests in flight") {
		t.Fatalf("Close with a request inside got %v", err)
	}

	m = mustOpen(t, path)
	d = newDoor(t, door.Config{Marks: m, MaxRequest: time.Hour})
	mustEnter(t, d, 6).Leave()
	if err := d.Arm(t.Context(), token(7)); !errors.Is(err, fence.ErrUndrained) || !strings.Contains(err.Error(), "1h0m0s") {
		t.Fatalf("Arm after an unclean end got %v; want it undrained", err)
	}
	s, err := d.Show(t.Context())
	if err != nil || s.Mark(token(6).Domain, 0) != token(6) {
		t.Fatalf("Show gives %v, %v; want mark 6", s, err)
	}
}

// A process that starts after a crash and ends well before what the crashed one
// had let in must be over does not make the next one forget it.
func TestCrashIsRememberedOverACleanEnd(t *testing.T) {
	path := filepath.Join(t.TempDir(), "marks.db")
	m := mustOpen(t, path)
	mustEnter(t, newDoor(t, door.Config{Marks: m, MaxRequest: time.Hour}), 5)
	if err := m.Close(t.Context()); !errors.Is(err, fence.ErrUndrained) {
		t.Fatalf("Close with a request inside got %v", err)
	}
	for _, doors := range []int{0, 1} { // one looks at the marks only
		m = mustOpen(t, path)
		for range doors {
			mustEnter(t, newDoor(t, door.Config{Marks: m, MaxRequest: time.Hour}), 5).Leave()
		}
		if err := m.Close(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	d := newDoor(t, door.Config{Marks: mustOpen(t, path), MaxRequest: time.Hour})
	if err := d.Arm(t.Context(), token(6)); !errors.Is(err, fence.ErrUndrained) {
		t.Fatalf("Arm soon after a crash, with clean ends between, got %v; want it undrained", err)
	}
}

type noKeys struct{}

func (noKeys) Verify(context.Context, string) (fence.Token, error) {
	return fence.Token{}, errors.New("no keys")
}

// A gate that shuts everybody out says why in its own log, not only to clients.
func TestFailureIsLogged(t *testing.T) {
	var log strings.Builder
	c := door.Config{Lock: "invoices", Verifier: noKeys{}, Marks: door.MemoryMarks(), Logger: slog.New(slog.NewTextHandler(&log, nil))}
	d, err := door.New(t.Context(), c)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := d.Token(t.Context(), fence.ToWrite, []string{"x"}); err == nil || !strings.Contains(log.String(), "gate cannot admit requests") || !strings.Contains(log.String(), "no keys") {
		t.Errorf("after %v the log says %q", err, log.String())
	}
}

// stallingContext delays whoever derives a context with a timeout from it.
type stallingContext struct{ context.Context }

func (c stallingContext) Deadline() (time.Time, bool) {
	<-time.After(2 * time.Millisecond)
	return c.Context.Deadline()
}

// The bound limits the wait for other requests, so it fails no call that has none to wait for.
func TestExpiredBoundWithoutContention(t *testing.T) {
	d := newDoor(t, door.Config{Marks: door.MemoryMarks(), Bound: time.Millisecond})
	for n := range uint64(20) {
		if err := d.Arm(stallingContext{t.Context()}, token(n+1)); err != nil {
			t.Fatal(err)
		}
	}
}

// TestMain is the gate's process in TestProcessIsKilled too.
func TestMain(m *testing.M) {
	if path := os.Getenv(childEnv); path != "" {
		child(path)
	}
	os.Exit(runTests(m))
}
