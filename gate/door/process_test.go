package door_test

import (
	"bufio"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"holdfast/fence"
	"holdfast/gate/door"
	"holdfast/internal/testkit/testchild"
	"holdfast/internal/testkit/testwait"
)

const childEnv = "HOLDFAST_DOOR_TEST_MARKS"

// child lets a request in, which does not end, and another one for each line that
// it reads. It says so when its marks were taken.
func child(at string) {
	ctx := context.Background()
	marks, err := childMarks(ctx, at)
	if err != nil {
		fmt.Println("no marks:", err)
		os.Exit(1)
	}
	d, err := door.New(ctx, door.Config{Lock: "invoices", Marks: marks, MaxRequest: time.Second})
	if err == nil {
		_, err = armAndEnter(ctx, d, token(5))
		for errors.Is(err, door.ErrLost) { // the machine is busy
			_, err = armAndEnter(ctx, d, token(5))
		}
	}
	fmt.Println("inside", err)
	in := bufio.NewReader(os.Stdin)
	for {
		if _, err := in.ReadString('\n'); err != nil { // the test has ended
			os.Exit(1)
		}
		_, err := d.Enter(ctx, token(5))
		fmt.Println("again", err)
		<-marks.Taken()
		fmt.Println("taken")
	}
}

func childMarks(ctx context.Context, at string) (*door.Marks, error) {
	if strings.HasPrefix(at, "postgres:") {
		db, err := sql.Open("pgx", at)
		if err != nil {
			return nil, err
		}
		return door.PostgresMarks(ctx, db, quiet(door.PostgresOptions{}).Silent(short))
	}
	db, err := sql.Open("sqlite", "file:"+at)
	if err != nil {
		return nil, err
	}
	return door.SQLiteMarks(ctx, db)
}

// startChild starts a process that has admitted a request.
func startChild(t *testing.T, at string) *testchild.Process {
	t.Helper()
	p := testchild.Start(t, childEnv+"="+at)
	p.Line("inside <nil>")
	return p
}

// A backend is a place for durable marks.
type backend struct {
	create  func(*testing.T) (at string)
	open    func(*testing.T, string) (*door.Marks, error)
	silence time.Duration // how long a process admits requests after losing its lock
}

// Integration builds add PostgreSQL to backends, and its cleanup to runTests.
var (
	backends = map[string]backend{
		"SQLite": {func(t *testing.T) string { return filepath.Join(t.TempDir(), "marks.db") }, open, 0},
	}
	runTests = (*testing.M).Run
)

// short is the silence limit in tests that wait for it to pass.
const short = time.Second

func quiet(o door.PostgresOptions) door.PostgresOptions {
	o.Logger = slog.New(slog.DiscardHandler)
	return o
}

// While a process runs, no other guards the same resource, and neither while it is
// stopped. After it was killed, its mark is there, and the next raise waits until
// what it had let in must be over.
func TestProcessIsKilled(t *testing.T) {
	t.Parallel()
	const most = 300 * time.Millisecond
	for name, c := range backends {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			at := c.create(t)
			p := startChild(t, at)
			refused := func(state string) {
				if m, err := c.open(t, at); !errors.Is(err, door.ErrCannotFence) {
					t.Fatalf("while the first process %s, a second one opened the marks: %v, %v", state, m, err)
				}
			}
			refused("runs")
			p.Pause()
			for long := time.Now().Add(c.silence * 3 / 2); ; { // it lets nobody in by now
				refused("is stopped")
				if time.Now().After(long) {
					break
				}
			}
			p.Kill()
			var m *door.Marks
			var opening time.Time
			testwait.Until(t, "the killed process's lock is free", func() (ok bool) {
				var err error
				opening = time.Now()
				m, err = c.open(t, at)
				return err == nil
			})
			t.Cleanup(func() { _ = m.Close(context.Background()) })
			d := newDoor(t, door.Config{Marks: m, MaxRequest: most, Bound: time.Minute})
			if _, err := d.Enter(t.Context(), token(4)); fence.KindOf(err) != fence.KindStale {
				t.Errorf("a token below the mark of the killed process got %v", err)
			}
			if err := d.Arm(t.Context(), token(5)); err != nil {
				t.Errorf("the token of the killed process got %v", err)
			}
			if err := d.Arm(t.Context(), token(6)); err != nil {
				t.Errorf("a newer token got %v", err)
			}
			if took := time.Since(opening); took < most+c.silence {
				t.Errorf("the mark rose %v after the start, and a request may last %v", took, most)
			}
		})
	}
}
