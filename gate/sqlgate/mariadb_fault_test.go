//go:build integration

package sqlgate_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"holdfast/fence"
	"holdfast/gate/sqlgate"
	"holdfast/internal/testkit/mariatest"
)

func TestMariaDBArmIsBoundedAndNamesWhoBlocks(t *testing.T) { armIsBounded(t, onMariaDB(t), "root@") }

// An Arm whose time is over at any moment says whether the mark was raised, and
// nothing of it goes on in the server.
//
// Cancelling the context only closes the connection; the server finishes a
// statement that it has received.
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

func TestMariaDBCrowdOfSharers(t *testing.T) {
	t.Parallel()
	crowdOfSharers(context.WithValue(t.Context(), holdKey{}, `DO SLEEP(0.05);`), t, onMariaDB(t), `DO 0`)
}

func TestMariaDBKilledSession(t *testing.T) {
	s := onMariaDB(t)
	killedSession(t, s, func() {
		s.exec("KILL " + s.value(`SELECT id FROM information_schema.PROCESSLIST WHERE state = 'User lock' AND db = DATABASE()`))
	})
}

func TestMariaDBAnswerToTheCommitIsLost(t *testing.T) {
	t.Parallel()
	commitReplyIsLost(t, onMariaDB)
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
	s := &mariaShop{tester: tester{t, r.db}, mariaResource: r}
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
