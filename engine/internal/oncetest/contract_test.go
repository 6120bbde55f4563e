//go:build integration

package oncetest

import (
	"context"
	"encoding/json"
	"errors"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"holdfast"
	"holdfast/engine/cluster"
	"holdfast/internal/testkit/testutil"
	"holdfast/internal/testkit/testwait"
)

// A contractCase is a case of the table that all clients share.
type contractCase struct {
	Name, Key, Then, Wait, Option, Result, Run string
	Says                                       bool
}

var contractOptions = map[string]holdfast.AcquireOption{
	"zero":         noWait,
	"short":        shortWait,
	"long":         longWait,
	"skip_running": holdfast.SkipRunning(),
	"retry_failed": retry,
}

var contractErrors = map[string]error{"closed": holdfast.ErrClosed, "busy": holdfast.ErrBusy, "held-by-you": holdfast.ErrHeldByYou}

func TestTheContractOfRunOnceCalls(t *testing.T) {
	var table struct{ Cases []contractCase }
	text := testutil.Must(os.ReadFile("../../../clients/conformance/testdata/run-once.json"))(t)
	testutil.Check(t, json.Unmarshal(text, &table))
	onEachEngine(t, func(t *testing.T, s service) {
		for _, c := range table.Cases {
			t.Run(c.Name, func(t *testing.T) {
				j := job{t, s, s.connect(), s.connect()}
				defer j.here.Close(t.Context())
				defer j.other.Close(t.Context())
				c.check(j, c.play(j))
			})
		}
	})
}

// play brings the key into its state, and makes the call.
func (c contractCase) play(j job) (result call) {
	var opts []holdfast.AcquireOption
	for _, name := range []string{c.Wait, c.Option} {
		if option := contractOptions[name]; option != nil {
			opts = append(opts, option)
		}
	}
	switch c.Key {
	case "succeeded":
		j.end(j.hold("k"), "succeeds")
	case "failed":
		j.end(j.hold("k"), "fails")
	case "lost":
		j.end(j.hold("k"), "is-lost")
	case "own":
		j.check(j.call(j.here, "k", func(ctx context.Context, _ *holdfast.Grant) error {
			result = j.callIn(ctx, j.here, "k", succeed, opts...)
			return nil
		}), ran, nil)
		return result
	case "running", "other":
		finish := j.hold(map[string]string{"running": "k", "other": "another"}[c.Key])
		if c.Then != "" {
			await := j.queue("k", opts...)
			j.end(finish, c.Then)
			return await()
		}
		defer finish(nil)
	}
	return j.call(j.here, "k", succeed, opts...)
}

// end ends a run of [job.hold] in one of the table's ways.
func (j job) end(finish func(error) call, how string) {
	finish(map[string]error{"succeeds": nil, "fails": errJob, "is-lost": errRevoke}[how])
}

func (c contractCase) check(j job, got call) {
	wantErr := contractErrors[c.Result]
	isSkip := got.Skipped != ""
	if !errors.Is(got.err, wantErr) || got.Ran != (c.Result == "ran") || isSkip != (c.Result == "skipped") || (got.calls == 1) != got.Ran {
		j.Fatalf("got %q after %d calls and the error %v, want %s", got.RunResult, got.calls, got.err, c.Result)
	}
	for _, run := range []*holdfast.Run{got.Run, cluster.RunOf(got.err)} {
		if c.Run != "" && (run == nil || run.Outcome != c.Run) {
			j.Errorf("got the run %+v, want one that is %s", run, c.Run)
		}
	}
	for _, name := range []string{"WaitAtMost", "SkipRunning"} {
		if c.Says && !strings.Contains(got.err.Error(), name) {
			j.Errorf("the error does not name %s: %v", name, got.err)
		}
	}
}

// In the queue, a duplicate that was killed got the lock, and blocked the next key for a TTL.
func TestPostgreSQLAwaitsAnOutcomeOutsideTheQueue(t *testing.T) {
	s := startPostgres(t)
	j := job{t, s, s.connect(), s.connect()}
	db := testutil.OpenDB(t, "pgx", s.address)
	finish := j.hold("k")
	var calls sync.WaitGroup
	for range 5 {
		await := j.queue("k", longWait)
		calls.Go(func() {
			if c := await(); c.Skipped != holdfast.SkippedSucceeded {
				t.Errorf("got %v and the error %v", c.RunResult, c.err)
			}
		})
	}
	began := time.Now()
	testwait.Until(t, "two reads of the key", func() bool {
		var waiters int
		testutil.Check(t, db.QueryRow(`SELECT count(*) FROM holdfast.holdfast_request WHERE state = 'waiting'`).Scan(&waiters))
		if waiters > 0 {
			t.Errorf("%d calls are in the queue", waiters)
		}
		return waiters > 0 || time.Since(began) > 2*time.Second
	})
	finish(nil)
	calls.Wait()
}

// A failover can erase a run whose work goes on.
func TestAnAwaitedRunThatVanishesIsNotRepeated(t *testing.T) {
	s := startPostgres(t)
	j := job{t, s, s.connect(), s.connect()}
	finish := j.hold("k")
	await := j.queue("k", longWait)
	testutil.Must(testutil.OpenDB(t, "pgx", s.address).Exec(`UPDATE holdfast.holdfast_request SET key = NULL, stage = NULL WHERE state = 'held'`))(t)
	finish(nil)
	j.refused(await(), holdfast.ErrClosed, cluster.RunLost)
	j.want("k", ran)
}
