package door_test

import (
	"bufio"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"holdfast/fence"
	"holdfast/gate/door"
	"holdfast/internal/testserver/pgtest"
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
		_, err = d.Enter(ctx, token(5))
		for errors.Is(err, door.ErrLost) { // the machine is busy
			_, err = d.Enter(ctx, token(5))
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

// process is a child, with a request inside.
type process struct {
	t     *testing.T
	cmd   *exec.Cmd
	stdin io.Writer
	out   *bufio.Reader
}

func startChild(t *testing.T, at string) *process {
	t.Helper()
	cmd := exec.Command(os.Args[0])
	cmd.Env = append(os.Environ(), childEnv+"="+at)
	stdin, err := cmd.StdinPipe() // ends the child with this process
	if err != nil {
		t.Fatal(err)
	}
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	p := &process{t, cmd, stdin, bufio.NewReader(out)}
	t.Cleanup(p.kill)
	if said := p.line(); said != "inside <nil>" {
		t.Fatalf("the child said %q", said)
	}
	return p
}

func (p *process) line() string {
	p.t.Helper()
	said, err := p.out.ReadString('\n')
	if err != nil {
		p.t.Fatalf("the child said %q, %v", said, err)
	}
	return strings.TrimSpace(said)
}

func (p *process) ask() { _, _ = io.WriteString(p.stdin, "\n") } // it shows in line

func (p *process) kill() {
	_ = p.cmd.Process.Kill()
	_ = p.cmd.Wait()
}

// stop stops the child, and waits until it has stopped.
func (p *process) stop() {
	p.t.Helper()
	if err := p.cmd.Process.Signal(syscall.SIGSTOP); err != nil {
		p.t.Fatal(err)
	}
	var status syscall.WaitStatus
	if _, err := syscall.Wait4(p.cmd.Process.Pid, &status, syscall.WUNTRACED, nil); err != nil || !status.Stopped() {
		p.t.Fatalf("the child does not stop: %v, %v", status, err)
	}
}

func (p *process) goOn() { _ = p.cmd.Process.Signal(syscall.SIGCONT) } // it shows in line

// While a process runs, no other guards the same resource, and neither while it is
// stopped. After it was killed, its mark is there, and the next raise waits until
// what it had let in must be over.
func TestProcessIsKilled(t *testing.T) {
	t.Parallel()
	const most = 300 * time.Millisecond
	for name, c := range map[string]struct {
		at      string
		open    func(*testing.T, string) (*door.Marks, error)
		silence time.Duration // in which it may still let requests in, after it has lost its lock
	}{
		"SQLite": {filepath.Join(t.TempDir(), "marks.db"), open, 0},
		"PostgreSQL": {pgtest.Shared(t).Database(t), func(t *testing.T, dsn string) (*door.Marks, error) {
			return postgresMarks(t, dsn, door.PostgresOptions{})
		}, short},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			p := startChild(t, c.at)
			refused := func(state string) {
				if m, err := c.open(t, c.at); !errors.Is(err, door.ErrCannotFence) {
					t.Fatalf("while the first process %s, a second one opened the marks: %v, %v", state, m, err)
				}
			}
			refused("runs")
			p.stop()
			for long := time.Now().Add(c.silence * 3 / 2); ; { // it lets nobody in by now
				refused("is stopped")
				if time.Now().After(long) {
					break
				}
			}
			p.kill()
			var m *door.Marks
			var opening time.Time
			eventually(t, "the killed process's lock is free", func() (ok bool) {
				var err error
				opening = time.Now()
				m, err = c.open(t, c.at)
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

// A standby takes the marks when the process that has them dies.
func TestPostgresStandby(t *testing.T) {
	t.Parallel()
	dsn := pgtest.Shared(t).Database(t)
	p := startChild(t, dsn)
	waiting := make(chan struct{})
	type result struct {
		m   *door.Marks
		err error
	}
	got := make(chan result, 1)
	go func() {
		o := quiet(door.PostgresOptions{Standby: true})
		o.Logger = telling(waiting)
		m, err := door.PostgresMarks(t.Context(), openDB(t, dsn), o)
		got <- result{m, err}
	}()
	<-waiting
	select {
	case r := <-got:
		t.Fatalf("the standby has the marks while another process lives: %v", r.err)
	default:
	}
	p.kill()
	r := <-got
	if r.err != nil {
		t.Fatal(r.err)
	}
	defer r.m.Close(context.Background())
	if _, err := newDoor(t, door.Config{Marks: r.m, MaxRequest: time.Hour}).Enter(t.Context(), token(4)); fence.KindOf(err) != fence.KindStale {
		t.Errorf("a token below the mark of the killed process got %v", err)
	}
}
