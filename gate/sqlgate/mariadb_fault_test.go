//go:build integration

package sqlgate_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"holdfast/fence"
	"holdfast/fence/fencetest"
	"holdfast/gate/sqlgate"
	"holdfast/internal/testserver/mariatest"
)

// held starts a write of n that stops after the last check and before the
// commit. resume lets it go on and returns its answer.
func (s *mariaShop) held(n uint64) (resume func() error) {
	s.T.Helper()
	there, goOn, done := make(chan struct{}), make(chan struct{}), make(chan error, 1)
	open := sync.OnceFunc(func() { close(goOn) })
	s.Cleanup(open)
	s.gate.SetBetween(betweenOf)
	go func() {
		done <- mariaGate{s.gate, s.mariaResource}.Write(context.WithoutCancel(s.Context()), fencetest.Write{Token: token(n), Value: fmt.Sprint("held ", n), Final: func() {
			close(there)
			<-goOn
		}})
	}()
	select {
	case <-there:
	case err := <-done:
		s.Fatalf("the write did not come to its commit: %v", err)
	}
	return func() error {
		open()
		return <-done
	}
}

// Whoever holds the mark within a commit that does not end makes Arm fail in
// bounded time, and is named.
func TestMariaDBArmIsBoundedAndNamesWhoBlocks(t *testing.T) {
	s := newMariaShop(t)
	if err := s.gate.Arm(t.Context(), token(33)); err != nil {
		t.Fatal(err)
	}
	resume := s.held(33)
	b := s.another(s.pools[1])
	b.SetBound(2 * time.Second)
	began := time.Now()
	err := b.Arm(t.Context(), token(34))
	if took := time.Since(began); took > 5*time.Second {
		t.Errorf("Arm took %v, want about 2s", took)
	}
	var undrained *fence.UndrainedError
	if !errors.As(err, &undrained) || !strings.Contains(undrained.By, "token 33") || !strings.Contains(undrained.By, "session ") {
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

// An Arm whose time is over at any moment says whether the mark was raised, and
// nothing of it goes on in the server.
func TestMariaDBArmThatIsCutShort(t *testing.T) {
	t.Parallel()
	s := newMariaShop(t)
	if err := s.gate.Arm(t.Context(), token(1)); err != nil {
		t.Fatal(err)
	}
	have := uint64(1)
	for n := uint64(2); n < 150; n++ {
		ctx, cancel := context.WithTimeout(t.Context(), time.Duration(n)*20*time.Microsecond)
		err := s.gate.Arm(ctx, token(n))
		cancel()
		if err == nil {
			have = n
		}
		state, showing := s.gate.Show(t.Context())
		if showing != nil || state.Marks[0].Token != token(have) {
			t.Fatalf("Arm(%d) got %v, and the marks are %v, %v; want %d", n, err, state.Marks, showing, have)
		}
	}
}

// A crowd of sharers that never lets the mark go free, since each begins
// before the last has ended, does not starve a raise.
func TestMariaDBCrowdOfSharers(t *testing.T) {
	t.Parallel()
	s := newMariaShop(t)
	const crowd = 10
	shared := token(1)
	shared.Mode = fence.Shared
	config := mariaConfig()
	config.AllowShared = true
	var writing, all sync.WaitGroup
	errs := make([]error, crowd)
	for i := range crowd {
		g, err := sqlgate.NewMariaDB(t.Context(), s.pools[i%2], config)
		if err != nil {
			t.Fatal(err)
		}
		g.SetBetween(func(context.Context) string { return `DO SLEEP(0.05);` }) // with the mark locked
		writing.Add(1)
		all.Go(func() {
			first := sync.OnceFunc(writing.Done)
			defer first()
			for errs[i] == nil {
				errs[i] = g.Do(t.Context(), shared, nil, func(context.Context, *sqlgate.MariaTx) error { return nil })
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
func TestMariaDBKilledSession(t *testing.T) {
	s := newMariaShop(t)
	resume := s.held(33)
	var id int
	if err := s.db.QueryRow(`SELECT id FROM information_schema.PROCESSLIST WHERE state = 'User lock' AND db = DATABASE()`).Scan(&id); err != nil {
		t.Fatal(err)
	}
	s.exec("KILL " + strconv.Itoa(id))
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
func TestMariaDBAnswerToTheCommitIsLost(t *testing.T) {
	t.Parallel()
	for _, back := range []bool{true, false} {
		s := newMariaShop(t)
		p := lineTo(t, mariatest.Shared(t).Port())
		g := s.another(openMaria(t, fmt.Sprintf("root@tcp(%s)/%s", p.Addr(), path.Base(s.dsn))))
		if err := g.Arm(t.Context(), token(33)); err != nil {
			t.Fatal(err)
		}
		if !back {
			g.SetBound(500 * time.Millisecond)
		}
		g.SetReached(func(context.Context, string) { // what is sent now arrives, and no answer does
			p.refuse.Store(!back)
			p.cut.Store(true)
			if back {
				go func() { // new connections work
					for p.cut.Load() {
						var n int
						if s.db.QueryRow(`SELECT count(*) FROM ledger`).Scan(&n) != nil || n > 0 {
							p.cut.Store(false)
						}
					}
				}()
			}
		})
		err := g.Do(t.Context(), token(33), nil, func(ctx context.Context, tx *sqlgate.MariaTx) error { return mariaPut(ctx, tx, 33, "v") })
		if back && err != nil {
			t.Errorf("the write was committed, and Do got %v", err)
		}
		if !back && !errors.Is(err, sqlgate.ErrOutcomeUnknown) {
			t.Errorf("nobody answers, and Do got %v; want ErrOutcomeUnknown", err)
		}
		s.wantValues("v")
	}
}

// After a crash of a server with a binary log, in the middle of many commits,
// what was answered is true, the marks are there, and no row stays locked. A
// server that is read-only, a replica, or forgets commits, is refused.
func TestMariaDBServerCrashes(t *testing.T) {
	t.Parallel()
	server, err := mariatest.Start("--log-bin", "--sync-binlog=1", "--server-id=1")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := server.Stop(); err != nil {
			t.Error(err)
		}
	})
	r := &mariaResource{dsn: server.Database(t)}
	r.db = openMaria(t, r.dsn)
	r.pools[0], r.pools[1] = openMaria(t, r.dsn), openMaria(t, r.dsn)
	s := &mariaShop{T: t, mariaResource: r}
	s.exec(mariaLedger)
	s.gate = s.another(r.pools[0])
	if err := s.gate.Arm(t.Context(), token(33)); err != nil {
		t.Fatal(err)
	}
	s.gate.SetBound(100 * time.Millisecond)
	told := s.writeUntilItEnds(server)
	if err := server.Run(); err != nil {
		t.Fatal(err)
	}
	var there []string
	for _, e := range s.Ledger(t) {
		there = append(there, e.Value)
	}
	for value, err := range told {
		if landed := slices.Contains(there, value); landed != (err == nil) && !errors.Is(err, sqlgate.ErrOutcomeUnknown) {
			t.Errorf("after the crash, write %s is there: %t; Do got %v", value, landed, err)
		}
	}
	s.gate.SetBound(20 * time.Second)
	s.exec(`UPDATE ledger SET value = 'free'`)
	if err := s.gate.Arm(t.Context(), token(32)); fence.KindOf(err) != fence.KindStale {
		t.Errorf("after the crash, an older token got %v; want stale", err)
	}
	if err := s.write(34, "next"); err != nil {
		t.Errorf("after the crash, the next holder got %v", err)
	}
	s.refusesSettings()
}

// writeUntilItEnds writes from many goroutines until the server is killed, and
// returns what each write was told.
func (s *mariaShop) writeUntilItEnds(server *mariatest.Server) map[string]error {
	var (
		mu      sync.Mutex
		all     sync.WaitGroup
		told    = map[string]error{}
		landed  atomic.Int64
		killed  atomic.Bool
		running = make(chan struct{})
	)
	for w := range 16 {
		all.Go(func() {
			for i := 0; ; i++ {
				value := fmt.Sprint(w, ".", i)
				err := s.write(33, value)
				mu.Lock()
				told[value] = err
				mu.Unlock()
				switch {
				case err == nil && landed.Add(1) == 100:
					close(running)
				case err != nil && killed.Load():
					return
				}
			}
		})
	}
	<-running
	killed.Store(true)
	if err := server.End(); err != nil {
		s.Fatal(err)
	}
	all.Wait()
	return told
}

// refusesSettings tries the server's settings that the gate does not accept.
func (s *mariaShop) refusesSettings() {
	s.T.Helper()
	for _, c := range []struct{ set, back, want string }{
		{"SET GLOBAL innodb_flush_log_at_trx_commit = 2", "SET GLOBAL innodb_flush_log_at_trx_commit = 1", "innodb_flush_log_at_trx_commit is 2"},
		{"SET GLOBAL sync_binlog = 0", "SET GLOBAL sync_binlog = 1", "sync_binlog is 0"},
		{"START SLAVE SQL_THREAD", "STOP SLAVE", "replicates from another server"},
		{"SET GLOBAL read_only = 1", "SET GLOBAL read_only = 0", "read-only"},
	} {
		if strings.Contains(c.set, "SLAVE") {
			s.exec(`CHANGE MASTER TO master_host = '127.0.0.1', master_port = 1, master_user = 'nobody'`)
		}
		s.exec(c.set)
		config := mariaConfig()
		config.Logger = slog.New(slog.DiscardHandler)
		_, err := sqlgate.NewMariaDB(s.Context(), s.pools[1], config)
		if !errors.Is(err, sqlgate.ErrCannotFence) || !strings.Contains(err.Error(), c.want) {
			s.Errorf("after %s, NewMariaDB got %v; want ErrCannotFence with %q", c.set, err, c.want)
		}
		if c.want == "read-only" { // also a gate that is open
			if err := s.write(34, "on a replica"); !errors.Is(err, sqlgate.ErrCannotFence) {
				s.Errorf("on a server that has become read-only, a write got %v; want ErrCannotFence", err)
			}
			if err := s.gate.Arm(s.Context(), token(35)); !errors.Is(err, sqlgate.ErrCannotFence) {
				s.Errorf("on a server that has become read-only, Arm got %v; want ErrCannotFence", err)
			}
		}
		s.exec(c.back)
	}
}
