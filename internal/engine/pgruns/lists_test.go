//go:build integration

package pgruns_test

import (
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"holdfast/internal/testkit/testutil"
	"holdfast/internal/testkit/testwait"
)

// An entry is a call of a list, or its answer.
type entry map[string]any

func (e entry) with(more entry) entry {
	own := maps.Clone(e)
	maps.Copy(own, more)
	return own
}

func serveSQL(t *testing.T, list ...entry) string {
	return fmt.Sprintf(`SELECT holdfast.holdfast_serve('%s')`, testutil.Must(json.Marshal(list))(t))
}

func (c *caller) serve(list ...entry) []entry { return answersIn(c.t, c.value(serveSQL(c.t, list...))) }

func answersIn(t *testing.T, text string) (answers []entry) {
	decoder := json.NewDecoder(strings.NewReader(text))
	decoder.UseNumber()
	testutil.Check(t, decoder.Decode(&answers))
	return answers
}

func acquireOf(lane, n int, lock string) entry {
	return entry{"action": "acquire", "session": "own", "lane": lane, "n": n, "lock": lock}
}

// The usual calls of a list take as many statements as one does.
func TestUsualCallsShareTheirStatements(t *testing.T) {
	for name, actions := range map[string][]string{"locks": {"drop"}, "jobs": {"confirm", "release"}} {
		t.Run(name, func(t *testing.T) {
			c := newCaller(t)
			m := newMeter(c)
			c.token("first")
			// Whether the sequence catches up with the clock would depend on the test's speed.
			c.exec(`UPDATE holdfast.holdfast_epoch SET raised = NULL`)
			statements := func(size int) int {
				list := make([]entry, size)
				for lane := range list {
					list[lane] = acquireOf(1+lane, size, fmt.Sprint("büro/", lane))
					if name == "jobs" {
						list[lane]["key"] = fmt.Sprint(size)
					}
				}
				count := m.measure(serveSQL(t, list...)).statements
				c.want(fmt.Sprint(size), `SELECT count(*) FROM holdfast.holdfast_request WHERE state = 'held'`)
				number := c.value(`SELECT min(number) FROM holdfast.holdfast_request`)
				for _, action := range actions {
					for _, call := range list {
						maps.Copy(call, entry{"action": action, "number": number, "used": true})
					}
					count += m.measure(serveSQL(t, list...)).statements
				}
				c.want("", queueSQL)
				return count
			}
			if two, many := statements(2), statements(32); many > two || many > 25 {
				t.Errorf("2 calls of each action take %d statements, and 32 take %d", two, many)
			}
		})
	}
}

func TestTheAbandonedRequestOfALaneIsSettled(t *testing.T) {
	c := newCaller(t)
	for lane, locks := range [][2]string{{"a", "b"}, {"d", "c"}} {
		answers := c.serve(acquireOf(lane, 1, locks[0]), acquireOf(lane, 2, locks[1]))
		if answers[0]["state"] != "settled" || answers[1]["state"] != "held" {
			t.Errorf("got %v, want settled and held", answers)
		}
	}
	c.want("own held, own held", queueSQL)
}

// A run outlasts the end of its session until the next call for its lock. It must not begin meanwhile.
func TestAListConfirmsNoRunOfAnEndedSession(t *testing.T) {
	c := newCaller(t)
	list := []entry{acquireOf(1, 1, "a").with(entry{"key": "k"}), acquireOf(2, 1, "b").with(entry{"key": "k"})}
	for i, grant := range c.serve(list...) {
		list[i] = list[i].with(entry{"action": "confirm", "number": grant["number"], "used": true})
	}
	c.expire("own")
	c.call("lost", "acquire('own', 3, 1, 'report', false)")
	for _, answer := range c.serve(list...) {
		if answer["state"] != "over" {
			t.Errorf("got %v, want over", answer)
		}
	}
	c.call("held", "acquire('rival', 0, 1, 'a', true, of_key => 'k')")
}

func TestOnlyAListOfPlainReleasesSkipsTheSync(t *testing.T) {
	c := newCaller(t)
	c.exec(`ALTER DATABASE {database} SET synchronous_commit = remote_apply`)
	drop := func(lane int, terms entry) entry {
		call := acquireOf(lane, 1, fmt.Sprint(lane)).with(terms)
		return call.with(entry{"action": "drop", "number": c.serve(call)[0]["number"]})
	}
	plain, run := drop(1, nil), drop(2, entry{"key": "k"})
	running := drop(3, entry{"key": "k", "will_confirm": false})
	for name, test := range map[string]struct {
		other entry
		want  string
	}{
		"a plain release": {drop(4, nil), "off"},
		"a permit":        {drop(5, entry{"permits": 2}), "off"},
		"a cancellation":  {drop(6, nil).with(entry{"number": nil}), "remote_apply"},
		"an acquire":      {acquireOf(7, 1, "7"), "remote_apply"},
		"a reader":        {acquireOf(7, 1, "7").with(entry{"shared": true}), "remote_apply"},
		"a dropped run":   {run, "remote_apply"},
		"a confirmation":  {run.with(entry{"action": "confirm", "used": true}), "remote_apply"},
		"an outcome":      {running.with(entry{"action": "release"}), "remote_apply"},
	} {
		var got string
		list := c.beside(serveSQL(t, plain, test.other))
		testutil.Check(t, list.QueryRow(`SHOW synchronous_commit`).Scan(&got))
		testutil.Check(t, list.Rollback())
		if got != test.want {
			t.Errorf("with %s, the commit has synchronous_commit = %s, want %s", name, got, test.want)
		}
	}
}

// Otherwise two lists could each wait for a mutex that the other has.
func TestAListWaitsOnlyForALaterMutex(t *testing.T) {
	c := newCaller(t)
	c.token("first")
	blocker := c.beside(`SELECT pg_advisory_xact_lock(holdfast.holdfast_mutex('b'))`)
	done := make(chan error, 1)
	list := serveSQL(t, acquireOf(1, 1, "é"), acquireOf(2, 1, "b"), acquireOf(3, 1, "c"), acquireOf(4, 1, "B"))
	go func() {
		_, err := c.DB.Exec(list)
		done <- err
	}()
	testwait.Until(t, "the list's wait", func() (isWaiting bool) {
		const waits = `SELECT EXISTS (SELECT FROM pg_locks
			WHERE NOT granted AND pg_backend_pid() = ANY (pg_blocking_pids(pid)))`
		testutil.Check(t, blocker.QueryRow(waits).Scan(&isWaiting))
		return isWaiting
	})
	var free string
	testutil.Check(t, blocker.QueryRow(`SELECT string_agg(name, ' ') FROM unnest('{B,c,é}'::text[]) AS name
		WHERE pg_try_advisory_xact_lock(holdfast.holdfast_mutex(name))`).Scan(&free))
	if free != "c é" {
		t.Errorf("the free mutexes are %q, want those after b", free)
	}
	testutil.Check(t, blocker.Rollback())
	testutil.Check(t, <-done)
}

// contentSQL describes all tables, without the times and numbers that differ between two runs.
const contentSQL = `SELECT string_agg(line, E'\n' ORDER BY line) FROM (
	SELECT (jsonb_strip_nulls(to_jsonb(r)) - '{since,started,number,token,token_prefix,revoke_at}'::text[])::text
		|| concat(r.revoke_at - r.since, started IS NULL, token = number, token_prefix ~ ('^' || token || '@'),
			right(token_prefix, 4))
	FROM holdfast.holdfast_request AS r
	UNION ALL SELECT (to_jsonb(o) - '{number,started,ended,forget}'::text[])::text || (forget > now() + remember / 2)
	FROM holdfast.holdfast_outcome AS o
	UNION ALL SELECT concat(lock, cron, retired IS NULL, last_success IS NULL) FROM holdfast.holdfast_schedule
	UNION ALL SELECT concat(lock, cause) FROM holdfast.holdfast_ending
	UNION ALL SELECT concat(lock, label, since <= ended, last_number) FROM holdfast.holdfast_last_hold
	UNION ALL SELECT l::text FROM holdfast.holdfast_lane AS l) AS lines (line)`

// Each list is made twice: whole, and after a rollback one call at a time.
func TestAListDoesWhatItsCallsDoAlone(t *testing.T) {
	c := newCaller(t)
	rng := rand.New(rand.NewPCG(1, 1))
	last := make([]entry, 10) // the latest call of each lane
	for round := 1; round <= 300; round++ {
		if round%3 == 0 {
			c.exec(fmt.Sprintf(pick(rng, disturbances...), rng.IntN(len(last))))
		}
		for lane := range last {
			last[lane] = nextCall(rng, last[lane], acquireOf(lane, round, fmt.Sprint(lane)))
		}
		var text, content string
		trial := testutil.Must(c.DB.Begin())(t)
		testutil.Check(t, trial.QueryRow(serveSQL(t, last...)).Scan(&text))
		testutil.Check(t, trial.QueryRow(contentSQL).Scan(&content))
		testutil.Check(t, trial.Rollback())
		together := answersIn(t, text)

		for lane, call := range slices.Clone(last) {
			alone := c.serve(call)[0]
			for _, field := range []string{"state", "attempt", "was", "cause", "is_lost"} {
				if alone[field] != together[lane][field] {
					t.Fatalf("round %d: %v gets %v alone, but %v in a list", round, call, alone, together[lane])
				}
			}
			if alone["state"] == "held" {
				last[lane] = call.with(entry{"number": alone["number"]})
			}
		}
		if want := c.value(contentSQL); content != want {
			t.Fatalf("round %d: the list %v leaves\n%s\nbut its calls alone leave\n%s", round, last, content, want)
		}
	}
}

// disturbances make the next call for a lock unusual.
var disturbances = []string{
	`UPDATE holdfast.holdfast_request SET since = since - interval '1 min' WHERE lock = '%d'`,
	`UPDATE holdfast.holdfast_request SET revoke_at = since WHERE lock = '%d'`,
	`SELECT holdfast.holdfast_retire('%d')`,
	`SELECT holdfast.holdfast_start_failed('%d', 'old', '', '', '', 3600000)`,
	`DELETE FROM holdfast.holdfast_outcome WHERE lock = '%d';
	DELETE FROM holdfast.holdfast_schedule WHERE lock = '%[1]d'`,
	`DELETE FROM holdfast.holdfast_last_hold WHERE lock = '%d'`,
}

func pick[T any](rng *rand.Rand, choices ...T) T { return choices[rng.IntN(len(choices))] }

// nextCall returns what a client might send after a call, which is nil at first.
func nextCall(rng *rand.Rand, last, acquire entry) entry {
	switch {
	case last != nil && rng.IntN(8) == 0:
		return last
	case last["number"] == nil || last["action"] == "drop" || last["action"] == "release":
		key := pick(rng, "old", fmt.Sprint(acquire["n"]))
		return acquire.with(pick(rng,
			entry{}, entry{"kind": "job"}, entry{"max_hold_ms": 3600000}, entry{"permits": 2}, entry{"shared": true},
			entry{"key": key, "origin": "shop"}, entry{"key": key, "retry_failed": true, "remember_ms": 3600000},
			entry{"key": key, "will_confirm": false}, entry{"key": key, "schedule": pick(rng, "", "TZ=UTC * * * * *")}))
	case last["key"] == nil || rng.IntN(8) == 0:
		return last.with(entry{"action": "drop"})
	case last["action"] == "acquire" && rng.IntN(4) > 0:
		return last.with(entry{"action": "confirm", "used": rng.IntN(5) > 0})
	}
	return last.with(entry{"action": "release", "failed": rng.IntN(4) == 0, "exit_code": 0})
}
