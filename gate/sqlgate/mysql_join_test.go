//go:build integration

package sqlgate_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"time"

	"holdfast/fence"
	"holdfast/gate/sqlgate"
	"holdfast/internal/testkit/mariatest"
	"holdfast/internal/testkit/testwait"
)

// joined returns a connection in autocommit mode that has joined an armed token.
func (s *mysqlShop) joined(g *sqlgate.MySQL, n uint64) mysqlSession {
	s.Helper()
	c, t := s.session(`SET autocommit = 1`), tokenOf(g.Lock(), n)
	s.must(g.Arm(s.Context(), t))
	s.must(g.Join(s.Context(), c.Conn, t))
	return c
}

// A plain SELECT in holdfast_carry and holdfast_guard started the snapshot, so the job
// missed a payment that it sees under GET_LOCK, and paid again.
func TestMySQLFencingKeepsTheJobsReads(t *testing.T) {
	eachFlavour(t, func(t *testing.T, f flavour) {
		s := newMySQLShop(t, f.shared(t))
		s.exec(`CREATE TABLE customer (id int PRIMARY KEY, visits int)`)
		s.exec(`INSERT INTO customer VALUES (1, 0)`)
		s.exec(`CREATE TABLE payment (cents int)`)
		s.must(sqlgate.GuardMySQLTable(t.Context(), s.admin, "ledger", "invoices"))
		options := map[string]string{"MariaDB": "innodb_snapshot_isolation=ON"}[f.name]
		pool := s.pool(s.name, loopback(s.server.Port()), options)
		gate, second := s.openOn(pool, "invoices"), tokenOf("second", 1)
		s.session(callArm(token(1)), callArm(second))
		job := func(ctx context.Context, tx *sql.Tx) error {
			s.must(execAll(ctx, s.app, `DELETE FROM payment`, `INSERT INTO payment VALUES (499)`, `UPDATE customer SET visits = visits + 1`))
			return execAll(ctx, tx, `UPDATE customer SET visits = 0 WHERE id = 1`,
				`SELECT 499 - IFNULL(SUM(cents), 0) INTO @debt FROM payment`, `INSERT INTO payment VALUES (@debt)`)
		}
		plain := func(first ...string) func() error {
			return func() error {
				tx, err := pool.Begin()
				s.must(err)
				return errors.Join(execAll(t.Context(), tx, first...), job(t.Context(), tx), tx.Commit())
			}
		}
		for name, run := range map[string]func() error{
			"GET_LOCK":      plain(`DO GET_LOCK(DATABASE(), 0)`),
			"block":         func() error { return gate.Do(t.Context(), token(1), nil, job) },
			"carry":         plain(callCarry(token(1))),
			"two locks":     plain(callCarry(token(1)), callCarry(second)),
			"guarded write": plain(callCarry(token(1)), ledgerInsert(1, "")),
			"joined write": func() error {
				c := s.joined(gate, 1)
				tx, err := c.BeginTx(t.Context(), nil)
				s.must(err)
				return errors.Join(execAll(t.Context(), tx, ledgerInsert(1, "")), job(t.Context(), tx), tx.Commit())
			},
		} {
			s.exec(`DELETE FROM payment`)
			s.wantError(name, run(), nil)
			if paid := s.value(`SELECT SUM(cents) FROM payment`); paid != "499" {
				t.Errorf("%s: paid %s, want 499", name, paid)
			}
		}
		// A snapshot that the job has taken stays, and is too old for a later arming.
		c := s.session(callCarry(token(1)), `SELECT * FROM payment`)
		s.session(callArm(tokenOf("second", 2)))
		s.wantText(c.run(callCarry(tokenOf("second", 2))), "ZHF19")
	})
}

// The token belonged to the transaction, so a block that had ended it could commit after a takeover.
func TestMySQLBlockOutlivesItsTransaction(t *testing.T) {
	onBoth(t, func(s *mysqlShop) {
		s.exec(`CREATE TABLE cache (i int) ENGINE=MEMORY`)
		s.exec(`CREATE TABLE archive (i int) ENGINE=MyISAM`)
		var running sync.WaitGroup
		for i, ending := range []string{`DO 0`, `BEGIN`, `COMMIT`, `ROLLBACK`, `SET autocommit = 1`} {
			g := s.open(fmt.Sprint("lock", i))
			running.Go(func() {
				err := g.Do(s.Context(), armedAt(g, tokenOf(g.Lock(), 1)), nil, func(ctx context.Context, tx *sql.Tx) error {
					s.wantError(ending, execAll(ctx, tx, ledgerInsert(1, "early"), ending), nil)
					s.wantError("the takeover", s.do(g, 2), nil)
					return execAll(ctx, tx, `INSERT INTO archive VALUES (1)`, ledgerInsert(1, "late"), `COMMIT`)
				})
				if intact := i == 0; errors.Is(err, fence.ErrRefused) != intact || errors.Is(err, sqlgate.ErrTransaction) == intact {
					s.Errorf("after %s: got %v", ending, err)
				}
			})
		}
		running.Wait()
		s.wantError("a commit before a lost connection", s.do(s.gate, 1, `COMMIT`, `KILL CONNECTION_ID()`), sqlgate.ErrTransaction)
		s.wantError("released locks", s.do(s.gate, 1, ledgerInsert(1, "released"), `DO RELEASE_ALL_LOCKS()`), sqlgate.ErrTransaction)
		s.wantValues("early", "early", "early")
		if s.value(`SELECT COUNT(*) FROM archive`) != "0" {
			s.Error("a MyISAM write followed the takeover")
		}
	})
}

func TestMySQLJoin(t *testing.T) {
	onBoth(t, func(s *mysqlShop) {
		ctx := s.Context()
		var all []mysqlSession
		for range 40 {
			all = append(all, s.joined(s.gate, 1))
		}
		left, released, open, twice := all[0], all[1], all[2], all[3]
		s.must(s.gate.Leave(ctx, left.Conn, token(1)))
		s.must(released.run(`DO RELEASE_ALL_LOCKS()`))
		s.wantText(s.gate.Leave(ctx, released.Conn, token(1)), "ZHF31")
		s.must(open.run(`BEGIN`, ledgerInsert(1, "uncommitted")))
		s.wantText(s.gate.Leave(ctx, open.Conn, token(1)), "2D000")
		s.must(s.gate.Join(ctx, twice.Conn, token(1)))
		s.must(s.gate.Leave(ctx, twice.Conn, token(1)))
		s.must(twice.run(ledgerInsert(1, "joined")))
		s.wantText(left.run(strings.Replace(callArm(token(2)), "_arm", "_raise", 1)), "55P03")

		s.must(s.gate.Arm(ctx, token(2)))
		for _, c := range all[3:] {
			s.wantText(c.run(ledgerInsert(1, "late")), "")
			s.wantError("Leave", s.gate.Leave(ctx, c.Conn, token(1)), fence.ErrRefused)
		}
		s.must(left.run(`DO 0`))
		s.wantError("a stale Join", s.gate.Join(ctx, left.Conn, token(1)), fence.ErrRefused)

		c, foreign := s.joined(s.gate, 2), token(9)
		s.wantText(c.run(callArm(token(3))), "leave it before arming")
		foreign.Domain = fence.Domain{9}
		s.must(s.gate.Move(ctx, fence.Move{From: token(2).Domain, Expected: []fence.Token{token(2)}, To: foreign.Domain, Token: foreign}))
		s.wantText(c.run(ledgerInsert(2, "late")), "")
		s.wantValues("joined")
	})
}

func TestMySQLJoinStopsTheMariaDBGate(t *testing.T) {
	t.Parallel()
	s := newMySQLShop(t, mariatest.Shared(t))
	g, err := sqlgate.NewMariaDB(t.Context(), s.admin, mariaConfig())
	s.must(err)
	c := s.joined(s.gate, 1)
	brief, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	s.wantText(g.Arm(brief, token(2)), "")
	s.must(s.gate.Leave(t.Context(), c.Conn, token(1)))
	s.must(g.Arm(t.Context(), token(2)))
}

// Each writer races its join against the arming. Most leave after a few writes. Every tenth
// round, one writes until it is killed. The locks run side by side, to share those seconds.
func TestMySQLRacingTakeovers(t *testing.T) {
	// The test is not parallel, because its load would stall the others.
	for _, f := range []flavour{mysqlFlavour, mariaFlavour} {
		t.Run(f.name, func(t *testing.T) {
			t.Parallel()
			raceTakeovers(t, f)
		})
	}
}

func raceTakeovers(t *testing.T, f flavour) {
	const locks, rounds = 20, 25
	s := newMySQLShop(t, f.shared(t))
	s.exec(`CREATE TABLE tally (id int PRIMARY KEY, writes int)`)
	var running sync.WaitGroup
	for id := range locks {
		s.exec(fmt.Sprintf(`INSERT INTO tally VALUES (%d, 0)`, id))
		// A kill can hit a connection that has just left, so the successor has its own pool.
		writers, successor := s.pool(s.name, loopback(s.server.Port()), ""), s.pool(s.name, loopback(s.server.Port()), "")
		successor.SetMaxOpenConns(1)
		g := s.openOn(successor, fmt.Sprint("race", id))
		count := func() (n int) {
			s.wantError("count", successor.QueryRow(fmt.Sprint(`SELECT writes FROM tally WHERE id = `, id)).Scan(&n), nil)
			return n
		}
		s.must(g.Arm(t.Context(), tokenOf(g.Lock(), 1)))
		running.Go(func() {
			defer writers.Close()
			for n := uint64(1); n <= rounds && !t.Failed(); n++ {
				var writing sync.WaitGroup
				started, armed := make(chan struct{}), make(chan struct{})
				writing.Go(func() { raceWrites(t.Context(), writers, g, id, n, sync.OnceFunc(func() { close(started) }), armed) })
				<-started
				s.wantError("Arm", g.Arm(t.Context(), tokenOf(g.Lock(), n+1)), nil)
				before := count()
				close(armed)
				writing.Wait()
				if late := count() - before; late > 0 {
					t.Errorf("%d writes of token %d appeared after the next was armed", late, n)
				}
			}
			if count() == 0 {
				t.Error("no write succeeded")
			}
		})
	}
	running.Wait()
}

// raceWrites ignores errors, because the tally shows whether a write was in time.
func raceWrites(ctx context.Context, db *sql.DB, g *sqlgate.MySQL, id int, n uint64, start func(), armed <-chan struct{}) {
	defer start()
	conn, err := db.Conn(ctx)
	if err != nil {
		return
	}
	defer conn.Close()
	if n%2 == 1 {
		start()
	}
	t := tokenOf(g.Lock(), n)
	if g.Join(ctx, conn, t) != nil {
		return
	}
	start()
	for i, last := 0, false; err == nil && !last && (i < 2 || n%10 == 0); i++ {
		select {
		case <-armed:
			last = true
		case <-time.After(time.Duration(i) * 5 * time.Millisecond):
		}
		err = execAll(ctx, conn, fmt.Sprint(`UPDATE tally SET writes = writes + 1 WHERE id = `, id))
	}
	_ = g.Leave(ctx, conn, t)
}

// Arming asked for the same user, and gave up, although the routine would end.
func TestMySQLWaitsForAnotherDefiner(t *testing.T) {
	onBoth(t, func(s *mysqlShop) {
		s.exec(`CREATE PROCEDURE slow() DO GET_LOCK(DATABASE(), 600)`)
		brake, old := s.session(`DO GET_LOCK(DATABASE(), 0)`), s.joined(s.gate, 1)
		var running sync.WaitGroup
		defer running.Wait()
		running.Go(func() { _ = old.run(`CALL slow()`) }) // it may end before the kill
		s.await(`SELECT COUNT(*) = 1 FROM information_schema.PROCESSLIST WHERE state = 'User lock' AND id = ` + old.id)
		// The gate logs when it begins to wait beyond its bound.
		var logged string
		log := onLog(func(line string) {
			logged = line
			s.wantError("release", brake.run(`DO RELEASE_ALL_LOCKS()`), nil)
		})
		// On a stalled machine, the default bound can pass before the server answers.
		testwait.Within(s.T, 2*time.Minute, "an answer within the bound", func() bool {
			g, err := sqlgate.NewMySQL(s.Context(), s.app, sqlgate.Config{Lock: "invoices", Logger: log.logger()})
			if err == nil {
				err = g.Arm(s.Context(), token(2))
			}
			if errors.Is(err, context.DeadlineExceeded) {
				return false
			}
			s.must(err)
			return true
		})
		s.wantText(errors.New(logged), "arming waits for connection "+old.id+", which is running as another definer")
		s.wantText(old.run(ledgerInsert(1, "late")), "")
	})
}

// An onLog is called with each line of a log.
type onLog func(string)

func (f onLog) logger() *slog.Logger { return slog.New(slog.NewTextHandler(f, nil)) }

func (f onLog) Write(line []byte) (int, error) {
	f(string(line))
	return len(line), nil
}

// mysqldump locks some tables and waits for the paused holder's. Arming queued behind it without a limit.
func TestMySQLEvictsBehindABackup(t *testing.T) {
	onBoth(t, func(s *mysqlShop) {
		s.exec(`GRANT LOCK TABLES ON ` + s.name + `.* TO ` + s.name)
		paused, dump := s.session(callArm(token(1)), callCarry(token(1)), ledgerInsert(1, "late")), s.session(`SET autocommit = 1`)
		tables := s.value(`SELECT GROUP_CONCAT(table_name, ' READ LOCAL' ORDER BY table_name) FROM information_schema.TABLES WHERE table_schema = DATABASE()`)
		locked := make(chan error, 1)
		go func() { locked <- dump.run(`LOCK TABLES ` + tables) }()
		testwait.Until(s.T, "the backup to start", func() bool { // MariaDB's does not wait
			return len(locked) > 0 || s.value(`SELECT COUNT(*) FROM information_schema.PROCESSLIST WHERE state LIKE 'Waiting%' AND id = `+dump.id) == "1"
		})
		testwait.Within(s.T, 2*time.Minute, "the eviction, and an error about the backup", func() bool {
			return strings.Contains(fmt.Sprint(execAll(s.Context(), s.app, callArm(token(2)))), "a backup") && len(locked) > 0
		})
		s.must(<-locked)
		s.must(dump.run(`UNLOCK TABLES`))
		s.must(s.gate.Arm(s.Context(), token(2)))
		s.wantText(paused.run(`COMMIT`), "")
		s.wantValues()
	})
}
