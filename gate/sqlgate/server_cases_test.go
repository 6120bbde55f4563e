//go:build integration

package sqlgate_test

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"holdfast/fence"
	"holdfast/gate/sqlgate"
	"holdfast/internal/testkit/testchild"
)

// The control case: a separate check and write let a stale write land.
func landsWithoutTheGate(t *testing.T, s serverShop) {
	if err := s.gate.Arm(t.Context(), token(33)); err != nil {
		t.Fatal(err)
	}
	tx, err := s.admin.BeginTx(t.Context(), nil)
	if err != nil {
		t.Fatal(err)
	}
	defer tx.Rollback()
	var mark int64
	if err := tx.QueryRow(`SELECT number FROM holdfast_gate_mark`).Scan(&mark); err != nil || mark != 33 {
		t.Fatalf("the mark is %d, %v", mark, err)
	}
	if err := s.write(34, "by 34"); err != nil {
		t.Fatal(err)
	}
	if err := put(t.Context(), tx, 33, "late"); err != nil {
		t.Fatal(err)
	}
	if err := tx.Commit(); err != nil {
		t.Fatal(err)
	}
	s.wantValues("by 34", "late")
}

// A client that is silent inside its transaction holds rows only until the
// server ends it; the next holder's write to the same row gets through, and the
// late one is told why.
func silentClientIsEnded(t *testing.T, s serverShop) {
	if err := s.write(33, "one"); err != nil {
		t.Fatal(err)
	}
	change := func(ctx context.Context, tx anyTx) error {
		_, err := tx.ExecContext(ctx, `UPDATE ledger SET value = CONCAT(value, '+')`)
		return err
	}
	b := s.another(s.pools[1])
	s.gate.SetBound(2 * time.Second)
	err := s.gate.Do(t.Context(), token(33), nil, func(ctx context.Context, tx anyTx) error {
		if err := change(ctx, tx); err != nil {
			return err
		}
		if err := b.Do(ctx, armedAt(b, token(34)), nil, change); err != nil { // while this one is silent
			return err
		}
		return put(ctx, tx, 33, "late")
	})
	if fence.KindOf(err) != fence.KindStale || !strings.Contains(err.Error(), "was ended") {
		t.Errorf("the silent client got %v; want stale, and that its transaction was ended", err)
	}
	s.wantValues("one+")
	if err := s.gate.Do(t.Context(), token(34), nil, change); err != nil {
		t.Error(err)
	}
}

// Whoever holds the mark within a commit that does not end makes Arm fail in
// bounded time, and is named.
func armIsBounded(t *testing.T, s serverShop, program string) {
	if err := s.gate.Arm(t.Context(), token(33)); err != nil {
		t.Fatal(err)
	}
	resume := s.held(33)
	b := s.another(s.pools[1])
	b.SetBound(2 * time.Second)
	err := b.Arm(t.Context(), token(34))
	var undrained *fence.UndrainedError
	if !errors.As(err, &undrained) || !strings.Contains(undrained.By, "token 33") || !strings.Contains(undrained.By, "session ") || !strings.Contains(undrained.By, program) {
		t.Fatalf("Arm got %v; want *fence.UndrainedError that names token 33 and the session", err)
	}
	// The intent stands: nobody begins with the older token any more.
	if err := s.write(33, "after the intent"); fence.KindOf(err) != fence.KindStale {
		t.Errorf("a transaction of 33 that begins after the intent of 34 got %v; want stale", err)
	}
	state, err := b.Show(t.Context())
	if err != nil || len(state.Marks) != 1 || state.Marks[0].Token != token(33) {
		t.Errorf("the marks are %v, %v; want 33 only", state.Marks, err)
	}
	if err := resume(); err != nil {
		t.Errorf("the write that was held, and was admitted before, got %v", err)
	}
	if err := b.Arm(t.Context(), token(34)); err != nil {
		t.Error(err)
	}
	s.wantValues("held 33")
}

// A crowd of sharers that never lets the mark go free, since each begins
// before the last has ended, does not starve a raise. ctx or statement makes each
// commit wait with the mark locked.
func crowdOfSharers(ctx context.Context, t *testing.T, s serverShop, statement string) {
	const crowd = 10
	shared := token(1)
	shared.Mode = fence.Shared
	s.config.AllowShared = true
	var writing, all sync.WaitGroup
	errs := make([]error, crowd)
	for i := range crowd {
		g := s.another(s.pools[i%2])
		writing.Add(1)
		all.Go(func() {
			first := sync.OnceFunc(writing.Done)
			defer first()
			for errs[i] == nil {
				errs[i] = g.Do(ctx, armedAt(g, shared), nil, func(ctx context.Context, tx anyTx) error {
					_, err := tx.ExecContext(ctx, statement)
					return err
				})
				first()
			}
		})
	}
	writing.Wait()
	if err := s.another(s.pools[2]).Arm(t.Context(), token(2)); err != nil {
		t.Errorf("Arm among the crowd: %v", err)
	}
	all.Wait()
	for _, err := range errs {
		if fence.KindOf(err) != fence.KindStale {
			t.Errorf("one of the crowd got %v; want stale", err)
		}
	}
}

// A session that is ended within its last step has written nothing, holds
// nothing, and the gate knows it.
func killedSession(t *testing.T, s serverShop, kill func()) {
	resume := s.held(33)
	kill()
	if err := resume(); err == nil || errors.Is(err, sqlgate.ErrOutcomeUnknown) || !strings.Contains(err.Error(), "nothing was written") {
		t.Fatalf("the write whose session was ended got %v; want it known that nothing was written", err)
	}
	s.wantValues()
	if err := s.another(s.pools[1]).Arm(t.Context(), token(34)); err != nil {
		t.Fatal(err)
	}
	if err := s.write(33, "late"); fence.KindOf(err) != fence.KindStale {
		t.Errorf("the older token got %v; want stale", err)
	}
}

// When the answer to the commit is lost, Do asks the server what became of it;
// only if nobody answers the outcome is unknown.
func commitReplyIsLost(t *testing.T, newShop func(*testing.T) serverShop) {
	for _, back := range []bool{true, false} {
		s := newShop(t)
		p, db := s.proxied()
		g := s.another(db)
		if err := g.Arm(t.Context(), token(33)); err != nil {
			t.Fatal(err)
		}
		g.SetReached(func(_ context.Context, point string) {
			if point == s.beforeCommit {
				if !back {
					g.SetBound(2 * time.Second) // only now, since it also limits the transaction's idle time
					p.Refuse()
				}
				p.dropReplies(t)
			}
		})
		err := g.Do(t.Context(), token(33), nil, func(ctx context.Context, tx anyTx) error { return put(ctx, tx, 33, "v") })
		if back && err != nil {
			t.Errorf("the write was committed, and Do got %v", err)
		}
		if !back && !errors.Is(err, sqlgate.ErrOutcomeUnknown) {
			t.Errorf("nobody answers, and Do got %v; want ErrOutcomeUnknown", err)
		}
		s.wantValues("v")
	}
}

// A real process is stopped with a row locked; the next holder arms at once,
// and writes to the same row as soon as the server has ended the silent one;
// the late write is refused, with both numbers. Killed instead, it leaves
// nothing.
func stoppedProcess(t *testing.T, newShop func(*testing.T) serverShop, points ...string) {
	for _, where := range append(points, "before", "inside") {
		for _, kill := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s/kill=%t", where, kill), func(t *testing.T) {
				t.Parallel()
				s := newShop(t)
				if err := s.write(33, "by 33"); err != nil {
					t.Fatal(err)
				}
				bound := "2s"
				if kill { // the server does not end this child's transaction, so Arm cannot have waited for that
					bound = "10m"
				}
				a := start(t, s.dsn, where, token(33), childBound+"="+bound)
				a.Line("armed")
				a.WaitPaused()
				if err := s.gate.Arm(t.Context(), token(34)); err != nil {
					t.Fatalf("Arm while the older holder is stopped: %v", err)
				}
				if kill {
					a.Kill()
				}
				err := s.gate.Do(t.Context(), token(34), nil, func(ctx context.Context, tx anyTx) error {
					_, err := tx.ExecContext(ctx, `UPDATE ledger SET value = 'by 34'`)
					return err
				})
				if err != nil {
					t.Fatalf("Write to the row that the older holder had locked: %v", err)
				}
				if !kill {
					a.Resume()
					if said := a.Line("refused"); !strings.Contains(said, "stale") || !strings.Contains(said, "33") || !strings.Contains(said, "34") {
						t.Fatalf("the late writer got %q; want stale, with 33 and 34", said)
					}
				}
				s.wantValues("by 34")
			})
		}
	}
}

// childBound is the variable that holds the bound of childOnServer's write.
const childBound = "SQLGATE_TEST_BOUND"

// childOnServer is child on PostgreSQL or MariaDB: it changes a row, so that it
// holds a lock on it, stops where do says, and adds a line.
func childOnServer(dsn, do, text string) error {
	ctx := context.Background()
	token, err := fence.ParseToken(text)
	if err != nil {
		return err
	}
	g, err := openInChild(ctx, dsn)
	if err != nil {
		return err
	}
	bound, err := time.ParseDuration(os.Getenv(childBound))
	if err != nil {
		return err
	}
	g.SetReached(func(_ context.Context, point string) {
		if point == do {
			testchild.PauseSelf()
		}
	})
	if err := g.Arm(ctx, token); err != nil {
		return err
	}
	fmt.Println("armed")
	g.SetBound(bound)
	return g.Do(ctx, token, nil, func(ctx context.Context, tx anyTx) error {
		if do == "before" {
			testchild.PauseSelf()
		}
		if _, err := tx.ExecContext(ctx, `UPDATE ledger SET value = CONCAT(value, '!')`); err != nil {
			return err
		}
		if do == "inside" {
			testchild.PauseSelf()
		}
		return put(ctx, tx, token.Number, "child")
	})
}

func openInChild(ctx context.Context, dsn string) (anyGate, error) {
	c := mariaConfig()
	if u, err := url.Parse(dsn); err == nil && u.Scheme == "postgres" {
		c.Schema = u.Query().Get("search_path")
		g, err := sqlgate.NewPostgres(ctx, openPG(dieT{}, dsn), c)
		return adapt(pgGate{Postgres: g}, g.Do), err
	}
	g, err := sqlgate.NewMariaDB(ctx, openMaria(dieT{}, dsn), c)
	return adapt(mariaGate{MariaDB: g}, g.Do), err
}

// A function that fails, panics or is cancelled writes nothing and leaks no connection.
func functionFails(t *testing.T, s serverShop) {
	s.pools[0].SetMaxOpenConns(2)
	mine, theirs := errors.New("mine"), &fence.StaleError{Gate: "another", Offered: token(1), Seen: token(2)}
	for range 3 {
		for _, want := range []error{mine, theirs} {
			err := s.gate.Do(t.Context(), armedAt(s.gate, token(5)), nil, func(ctx context.Context, tx anyTx) error {
				return errors.Join(put(ctx, tx, 5, "must not land"), want)
			})
			if !errors.Is(err, want) {
				t.Fatalf("Do got %v, want %v", err, want)
			}
		}
		func() {
			defer func() { _ = recover() }()
			_ = s.gate.Do(t.Context(), token(5), nil, func(ctx context.Context, tx anyTx) error {
				_, _ = tx.QueryContext(ctx, `SELECT * FROM ledger`)
				panic("function")
			})
		}()
		for _, writes := range []bool{false, true} {
			ctx, cancel := context.WithCancel(t.Context())
			err := s.gate.Do(ctx, token(5), nil, func(ctx context.Context, tx anyTx) error {
				defer cancel()
				if !writes {
					return nil
				}
				return put(ctx, tx, 5, "must not land")
			})
			if !errors.Is(err, context.Canceled) {
				t.Fatalf("Do cancelled by its function got %v", err)
			}
		}
		constraint := s.gate.Do(t.Context(), token(5), nil, func(ctx context.Context, tx anyTx) error { return put(ctx, tx, 5, "fail") })
		if constraint == nil || errors.Is(constraint, sqlgate.ErrTransaction) {
			t.Fatalf("a broken constraint got %v", constraint)
		}
	}
	s.wantValues()
}

func TestManyGatesOnASmallServerPool(t *testing.T) {
	t.Parallel()
	for _, s := range []serverShop{onPostgres(t), onMariaDB(t)} {
		s.pools[1].SetMaxOpenConns(2)
		openMany(t, s.config, func(c sqlgate.Config) error {
			_, err := s.open(s.pools[1], c)
			return err
		})
	}
}
