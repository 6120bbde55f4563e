//go:build integration && linux

package conformance

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"holdfast/fence"
	"holdfast/internal/harness/proc"
)

// takeoverTTL is short because expiry is the subject, and any acquire may fail.
const takeoverTTL = 3 * time.Second

// TestEngineTakeovers has all clients and the command take locks from each other's paused holders.
// Connections are killed and the database crashes meanwhile. Each holder ignores its lease and writes until a
// write fails, so only the gate can stop it. Tokens must rise, and no write may be late.
func TestEngineTakeovers(t *testing.T) { runTakeovers(t, 4, 1) }

// TestManyEngineTakeovers has over 500 takeovers, between many more pairs of contenders.
func TestManyEngineTakeovers(t *testing.T) { runTakeovers(t, 9, 8) }

// runTakeovers has rounds of as many turns as there are contenders. In a turn, one of them takes all the locks.
func runTakeovers(t *testing.T, locks, rounds int) {
	t.Parallel()
	run := newTakeoverRun(t, locks)
	count := len(run.contenders)
	run.giveLocksTo(run.contenders[0])
	current := 0
	terms := make([]int, count)
	for turn := range rounds * count {
		// The other contenders take turns at following each holder.
		next := (current + 1 + terms[current]%(count-1)) % count
		terms[current]++
		holder, successor := run.contenders[current], run.contenders[next]
		run.advance(holder)
		<-time.After(rand.N(5 * time.Millisecond)) // the pause then often meets an open transaction
		holder.pause()
		if turn%count == 1 {
			run.crashAt = time.Now().Add(rand.N(takeoverTTL))
		}
		run.giveLocksTo(successor)
		holder.resume()
		run.awaitStop(holder)
		current = next
	}
	run.checkLedger(rounds * count)
	if run.crashes == 0 || run.kills == 0 {
		t.Error("a kind of fault has never happened")
	}
	t.Logf("%d takeovers, %d killed connections, %d crashes", rounds*count*locks, run.kills, run.crashes)
}

// A contender is a client or a command, which writes to the ledger under each lock that it gets.
type contender interface {
	name() string
	// take begins to acquire a lock, and then to write.
	take(lock string)
	// advance continues that without blocking, and reports whether the contender is still at it.
	advance(lock string) (active bool)
	pause()
	resume()
}

type takeoverRun struct {
	*stage
	locks      []string
	contenders []contender

	killAt, crashAt time.Time // crashAt is zero if no crash is planned
	kills, crashes  int
}

func newTakeoverRun(t *testing.T, locks int) *takeoverRun {
	for _, l := range languages {
		if l.prepare != nil {
			check(t, l.prepare())
		}
	}
	s := newStage(t, languages[0])
	s.ctx = t.Context() // each step has its own limit
	server := startPostgres(t, "track_commit_timestamp=on")
	s.engine = newEngineOn(s, server)
	s.exec("CREATE TABLE ledger (lock text, number bigint, writer text); CREATE INDEX ON ledger (lock, number)")
	install := proc.Program{Args: []string{*holdfastProgram, "gate", "sql", "install", "--dsn", s.engine.direct}}
	check(s, install.Run())
	pooler := must(server.StartBouncer())(s)
	s.Cleanup(func() { check(s, pooler.Close()) })
	addresses := map[string]string{"direct": s.engine.direct, "pooled": s.engine.at("127.0.0.1:" + pooler.Port())}

	run := &takeoverRun{stage: s}
	for i := range locks {
		run.locks = append(run.locks, fmt.Sprint("lock", i))
	}
	addClient := func(name string, l language, route string) {
		s.language = l
		a := s.startWith(takeoverTTL, nil, engineVariables(addresses[route])...)
		run.contenders = append(run.contenders, &clientContender{actor: a, writer: name, terms: map[string]*request{}})
	}
	for _, setup := range (engineFault{requiredPooled: []string{"python-sync", "node"}}).setups(true) {
		addClient(setup.name(), setup.withDriver(), setup.route)
	}
	command := &commandContender{s: s, writer: "command", terms: map[string]*proc.Process{}}
	run.contenders = append(run.contenders, command)
	return run
}

// advance advances a contender at all locks, and returns those at which it is idle.
func (run *takeoverRun) advance(c contender) (idle []string) {
	for _, lock := range run.locks {
		if !c.advance(lock) {
			idle = append(idle, lock)
		}
	}
	return idle
}

// repeat injects the faults that are due, until a condition holds.
func (run *takeoverRun) repeat(what string, done func() bool) {
	run.Helper()
	for deadline := time.Now().Add(2 * patience); !done(); <-time.After(50 * time.Millisecond) {
		if time.Now().After(deadline) {
			run.Fatal("timed out waiting for", what)
		}
		if time.Now().After(run.killAt) {
			run.kills += len(run.backends("pg_terminate_backend(pid)", "random() < 0.1"))
			run.killAt = time.Now().Add(time.Second)
		}
		if !run.crashAt.IsZero() && time.Now().After(run.crashAt) {
			check(run, run.engine.server.End())
			check(run, run.engine.server.Run())
			run.engine.observeAt(run.engine.server)
			run.crashAt = time.Time{}
			run.crashes++
		}
	}
}

// giveLocksTo returns when a contender is the newest writer under each lock.
func (run *takeoverRun) giveLocksTo(c contender) {
	const newestWriters = "SELECT DISTINCT ON (lock) lock || ' ' || writer FROM ledger ORDER BY lock, number DESC"
	run.repeat(c.name()+" to write under each lock", func() bool {
		idle := run.advance(c)
		writers := run.column(newestWriters)
		missing := slices.DeleteFunc(slices.Clone(run.locks), func(lock string) bool {
			return slices.Contains(writers, lock+" "+c.name())
		})
		for _, lock := range missing {
			if slices.Contains(idle, lock) { // it has not begun, or a fault has ended its attempt
				c.take(lock)
			}
		}
		return len(missing) == 0
	})
}

func (run *takeoverRun) awaitStop(c contender) {
	run.repeat(c.name()+" to stop writing", func() bool { return len(run.advance(c)) == len(run.locks) })
}

// checkLedger reads each lock's writes in the order of their commits.
func (run *takeoverRun) checkLedger(wantTakeovers int) {
	const writes = "SELECT number || ' ' || writer FROM ledger WHERE lock = $1 ORDER BY pg_xact_commit_timestamp(xmin)"
	for _, lock := range run.locks {
		terms := slices.Compact(run.column(writes, lock))
		takeovers := -1
		previousNumber, previousWriter := uint64(1<<53), ""
		for _, term := range terms {
			text, writer, _ := strings.Cut(term, " ")
			number := must(strconv.ParseUint(text, 10, 64))(run)
			if number <= previousNumber {
				run.Fatalf("%s has written late under %s, with number %d: %q", writer, lock, number, terms)
			}
			if writer != previousWriter {
				takeovers++
			}
			previousNumber, previousWriter = number, writer
		}
		if takeovers < wantTakeovers {
			run.Errorf("%s was taken over %d times, want %d: %q", lock, takeovers, wantTakeovers, terms)
		}
	}
}

type clientContender struct {
	*actor
	writer string
	terms  map[string]*request // by lock
}

func (c *clientContender) name() string { return c.writer }

func (c *clientContender) take(lock string) {
	c.terms[lock] = c.begin(command{Lock: lock, Arm: []string{c.s.engine.direct}})
}

func (c *clientContender) advance(lock string) bool {
	r := c.terms[lock]
	if r == nil || len(r.replies) == 0 {
		return r != nil
	}
	e := <-r.replies
	switch {
	case e.Event == "failed" || e.Event == "released":
		delete(c.terms, lock)
		return false
	case e.Error != "":
		c.send(command{Op: "release", ID: r.id})
		return true
	case e.Event == "granted":
		r.tokens = append(r.tokens, must(fence.ParseToken(e.Tokens[0]))(c.s))
	}
	insert := fmt.Sprintf("INSERT INTO ledger VALUES ('%s', %d, '%s')", lock, r.token().Number, c.writer)
	c.send(command{Op: "write", ID: r.id, SQL: insert, Unchecked: true})
	return true
}

// A commandContender starts holdfast run --fence for each term.
type commandContender struct {
	s      *stage
	writer string
	terms  map[string]*proc.Process // by lock
}

func (c *commandContender) name() string { return c.writer }

func (c *commandContender) take(lock string) {
	const job = `printf '%s \\watch 0.05\n' "INSERT INTO ledger VALUES ('$1', $HOLDFAST_TOKEN_NUMBER, '$2')" |
		"$0" -Xq -v ON_ERROR_STOP=1 "$DATABASE_URL"`
	psql := must(proc.Find("psql", "postgresql"))(c.s)
	cmd := exec.Command(*holdfastProgram, "run", lock, "--ttl", takeoverTTL.String(), "--fence", "DATABASE_URL",
		"--", "sh", "-c", job, psql, lock, c.writer)
	cmd.Env = append(proc.Environ(), "HOLDFAST_ENGINE="+c.s.engine.direct, "DATABASE_URL="+c.s.engine.direct)
	stderr := new(proc.Buffer)
	cmd.Stderr = stderr
	process := must(proc.Start(cmd))(c.s)
	c.terms[lock] = process
	c.s.Cleanup(func() {
		process.Kill()
		if c.s.Failed() && c.terms[lock] == process {
			c.s.Logf("standard error of the %s under %s:\n%s", c.writer, lock, stderr.String())
		}
	})
}

func (c *commandContender) advance(lock string) bool {
	return c.terms[lock] != nil && c.terms[lock].Running()
}

func (c *commandContender) pause() {
	c.eachTerm(func(p *proc.Process) error { return p.Pause(c.s.ctx) })
}

func (c *commandContender) resume() { c.eachTerm((*proc.Process).Resume) }

func (c *commandContender) eachTerm(signal func(*proc.Process) error) {
	for _, process := range c.terms {
		if err := signal(process); !errors.Is(err, os.ErrProcessDone) { // a fault may have ended the term
			check(c.s, err)
		}
	}
}
