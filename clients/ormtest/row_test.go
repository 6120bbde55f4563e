//go:build integration && linux

package ormtest

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"holdfast"
	"holdfast/engine/cluster"
	"holdfast/fence"
	"holdfast/internal/testkit/testwait"
)

// A row runs the cases, one after the other, through one driver or ORM.
type row struct {
	*servers
	language
	args             []string
	lock, secondLock string
	databases        map[string]database
	runner           *runner // nil before the first case and after a failed one
}

func newRow(t *testing.T, s *servers, l language, name string) *row {
	r := &row{servers: s, language: l, lock: name, secondLock: name + "-second"}
	r.args = slices.Concat(must(l.prepare())(t), []string{name})
	r.databases = s.createDatabases(t, r.lock, r.secondLock)
	t.Cleanup(func() {
		if r.runner != nil {
			r.runner.stop()
		}
	})
	return r
}

// maxFailures ends a row early, because each failure restarts its runner and may take minutes.
const maxFailures = 8

func (r *row) runAll(t *testing.T) {
	failures := 0
	for _, c := range slices.Concat(cases, takeoverCases, sessionCases) {
		for _, database := range r.databasesOf(c) {
			if !t.Run(database+"/"+c.name, func(t *testing.T) { r.run(t, c, database) }) {
				failures++
			}
			if failures == maxFailures {
				t.Fatalf("%d cases failed, so the rest were not run", failures)
			}
		}
	}
}

// A trial is one case on one database.
type trial struct {
	*testing.T
	*row
	databaseName string
	db           database
	tokens       map[string]fence.Token // of the locks that the runner holds

	rival          *sql.Tx     // an open transaction of the test
	terminateWaits atomic.Bool // see cancelStandbyWaits
}

func (r *row) run(t *testing.T, c testCase, database string) {
	tr := &trial{T: t, row: r, databaseName: database, db: r.databases[database], tokens: map[string]fence.Token{}}
	if r.runner == nil {
		r.runner = startRunner(t, r.args, r.endpoints, r.databases)
	}
	defer tr.resetAfterFailure(r.runner.stderr.String())
	if database == noStandby {
		tr.db.cancelStandbyWaits(t, &tr.terminateWaits)
	}
	if c.prepare == nil {
		c.prepare = (*trial).acquireAndArm
	}
	c.prepare(tr)
	got := tr.execute(c)
	if c.afterwards != nil {
		c.afterwards(tr)
	}
	want := c.want
	if r.armsItself && c.wantIfArming != nil {
		want = *c.wantIfArming
	}
	tr.expect(got, want)
	tr.releaseAll()
	// How a client recovers from an error does not depend on the schema's release.
	if got.Error != nil && database != noStandby && !tr.hasReleasedFunctions() && !t.Failed() {
		tr.checkUsable()
	}
}

// execute sends the case's command, and returns the final answer.
func (t *trial) execute(c testCase) answer {
	block := command{Do: cmp.Or(c.command, "block"), Database: t.databaseName, Lock: t.lock, Steps: t.withSecondLock(c.steps)}
	for idle := cmp.Or(c.idle, t.defaultIdle()); ; idle *= 2 {
		block.IdleMs = idle.Milliseconds()
		got := t.runner.ask(t.T, block)
		switch {
		case got.Paused:
			c.meanwhile(t)
			return t.runner.askWhile(t.T, command{Do: "resume"}, func() {
				if c.resumed != nil {
					c.resumed(t)
				}
			})
		case c.meanwhile == nil:
			return got
		case got.Error == nil || c.idle == 0 || idle > 8*time.Second:
			t.Fatalf("the block ended before its pause: %+v", got.Error)
		}
		// On a busy machine, a short idle limit can end the block before its pause.
		t.Logf("trying again with a longer idle limit, after: %+v", *got.Error)
	}
}

func (t *trial) hasReleasedFunctions() bool {
	return t.released[t.databaseName] != "" || t.databaseName == reinstalled
}

// defaultIdle is zero, except on released schemas, whose default limit a busy machine can exceed.
func (t *trial) defaultIdle() time.Duration {
	if t.hasReleasedFunctions() {
		return testwait.Timeout
	}
	return 0
}

// withSecondLock names the row's second lock in the steps that carry a token.
func (t *trial) withSecondLock(steps []step) []step {
	steps = slices.Clone(steps)
	for i, s := range steps {
		steps[i].Steps = t.withSecondLock(s.Steps)
		if s.Do == "carry" {
			steps[i].Lock = t.secondLock
		}
	}
	return steps
}

func (t *trial) expect(got answer, want outcome) {
	t.Helper()
	switch {
	case got.Error == nil && want.kinds != nil:
		t.Errorf("got a normal return, want an error of kind %v", want.kinds)
	case got.Error == nil:
	case !slices.Contains(want.kinds, got.Error.Kind):
		t.Errorf("got %+v, want the kinds %v", *got.Error, want.kinds)
	case !regexp.MustCompile("(?i)" + want.mentions).MatchString(got.Error.Message):
		t.Errorf("got %+v, want a message that mentions %q", *got.Error, want.mentions)
	}
	t.db.awaitNoTransaction(t.T)
	if rows := t.db.takeRows(t.T); rows != want.rows {
		t.Errorf("the committed rows are %q, want %q", rows, want.rows)
	}
}

// checkUsable has the same process commit under a new grant. It runs a block for each
// connection of the pool, since a pool may hand them out in turn.
func (t *trial) checkUsable() {
	t.acquireAndArm()
	for _, id := range []string{"next1", "next2"} {
		t.runner.require(t.T, command{Do: "block", Database: t.databaseName, Lock: t.lock, IdleMs: t.defaultIdle().Milliseconds(), Steps: []step{guarded(id)}})
	}
	t.expect(answer{}, committed("next1 next2"))
	t.releaseAll()
}

// resetAfterFailure keeps a failed case from failing the next ones. It logs the runner's
// standard error, without what earlier cases wrote.
func (t *trial) resetAfterFailure(earlier string) {
	if !t.Failed() {
		return
	}
	t.runner.stop()
	t.Logf("the runner's standard error:\n%s", strings.TrimPrefix(t.runner.stderr.String(), earlier))
	t.runner = nil
	if t.rival != nil {
		_ = t.rival.Rollback()
	}
	t.terminateSession()
	t.db.takeRows(t.T)
	t.revoke(t.lock)
	t.revoke(t.secondLock)
}

func (t *trial) acquire(lock string) {
	t.tokens[lock] = must(fence.ParseToken(t.runner.require(t.T, command{Do: "acquire", Lock: lock}).Token))(t)
}

func (t *trial) arm(lock string) {
	t.runner.require(t.T, command{Do: "arm", Database: t.databaseName, Lock: lock})
}

func (t *trial) acquireAndArm() {
	t.acquire(t.lock)
	t.arm(t.lock)
}

func (t *trial) releaseAll() {
	for lock := range t.tokens {
		t.runner.ask(t.T, command{Do: "release", Lock: lock}) // fails if the lock was lost
	}
	clear(t.tokens)
}

// armDirectly arms the gate without the runner. Like a released Go program, it ends no
// transaction, so only the checks can refuse an older one.
func (t *trial) armDirectly(token fence.Token) {
	must(t.db.admin.ExecContext(t.Context(), `SELECT holdfast.holdfast_guard_announce($1)`, token.String()))(t)
	must(t.db.admin.ExecContext(t.Context(), `SELECT holdfast.holdfast_guard_raise($1)`, token.String()))(t)
}

// newToken acquires and releases a lock, and returns the token.
func (t *trial) newToken(lock string) fence.Token {
	ctx, cancel := context.WithTimeout(t.Context(), testwait.Timeout)
	defer cancel()
	grant := must(t.locks.Acquire(ctx, lock, cluster.AcquireOptions{}))(t)
	check(t, grant.Release(ctx))
	return grant.Token()
}

// successorToken returns a newer token without telling the runner's client, as if it had not
// yet noticed the loss. Only the database can then refuse the block. All locks draw their
// numbers from one sequence, so the lock's later grants are newer still.
func (t *trial) successorToken(lock string) fence.Token {
	token := t.newToken(lock + "-successor")
	token.Lock = lock
	return token
}

func (t *trial) supersede(lock string) { t.armDirectly(t.successorToken(lock)) }

func (t *trial) revoke(lock string) {
	state, err := t.locks.Get(t.Context(), lock, cluster.GetOptions{})
	if errors.Is(err, holdfast.ErrNotFound) {
		return
	}
	check(t, err)
	for _, holder := range state.Holders {
		must(t.locks.Revoke(t.Context(), lock, holder.Grant, cluster.RevokeOptions{Now: true, By: "test"}))(t)
	}
}

func (t *trial) terminateSession() {
	must(t.db.admin.Exec(`SELECT pg_terminate_backend(pid)` + runnerTransactions))(t)
	t.db.awaitNoTransaction(t.T)
}

// whileStopped calls f while the runner's process is stopped.
func (t *trial) whileStopped(f func()) {
	check(t, t.runner.Pause(t.Context()))
	f()
	check(t, t.runner.Resume())
}
