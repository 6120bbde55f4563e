//go:build integration

package racetest

import (
	_ "embed"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"holdfast/internal/engine/pgruns"
	"holdfast/internal/testkit/interleave"
	"holdfast/internal/testkit/pgtest"
	"holdfast/internal/testkit/testutil"
)

const (
	// sampleEvery selects the scenarios of the required tier.
	sampleEvery = 13
	// vacuumEvery is the number of resets after which their dead rows would slow the calls.
	vacuumEvery = 100
)

//go:embed testdata/state.sql
var stateSQL string

// agingSQL lets time pass without a wait.
const agingSQL = `
	CREATE FUNCTION public.expire(session text) RETURNS json LANGUAGE sql AS $$
		UPDATE holdfast.holdfast_session SET heard = heard - 2 * ttl WHERE id = session;
		SELECT NULL::json
	$$;
	CREATE FUNCTION public.overstay() RETURNS void LANGUAGE sql AS $$
		UPDATE holdfast.holdfast_request SET told = told - interval '2 h'
	$$;
	CREATE FUNCTION public.restart() RETURNS void LANGUAGE sql AS $$
		UPDATE holdfast.holdfast_epoch SET home = ''
	$$`

func TestMain(m *testing.M) { os.Exit(pgtest.Main(m)) }

func TestInterleavedLocksMatchASerialOrder(t *testing.T) { searchLocks(t, strings.NewReplacer()) }

func TestInterleavedRunsMatchASerialOrder(t *testing.T) {
	searchAll(t, keyedRuns(), sampleEvery, strings.NewReplacer())
}

// inLists makes the interleaved calls in lists. The serial orders keep the general functions.
var inLists = strings.NewReplacer(
	"holdfast_acquire", "listed_acquire", "holdfast_confirm", "listed_confirm", "holdfast_release", "listed_release")

func TestInterleavedListsMatchASerialOrder(t *testing.T) {
	searchLocks(t, inLists)
	t.Run("runs", func(t *testing.T) { searchAll(t, keyedRuns(), 3*sampleEvery, inLists) })
	t.Run("lone run", func(t *testing.T) { searchAll(t, loneRun(), sampleEvery, inLists) })
}

func searchLocks(t *testing.T, form *strings.Replacer) {
	t.Run("free lock", func(t *testing.T) { searchAll(t, freeLock(), sampleEvery, form) })
	t.Run("held lock", func(t *testing.T) { searchAll(t, heldLock(), sampleEvery, form) })
	// These scenarios are few, and a sample would miss a deadlock of the keepalive.
	t.Run("revoked grant", func(t *testing.T) { searchAll(t, revokedGrant(), 1, form) })
	t.Run("permits", func(t *testing.T) { searchAll(t, permits(), sampleEvery, form) })
	t.Run("other limit", func(t *testing.T) { searchAll(t, otherLimit(), sampleEvery, form) })
	t.Run("new base", func(t *testing.T) { searchAll(t, newBase(), 1, form) })
	t.Run("readers", func(t *testing.T) { searchAll(t, readers(), sampleEvery, form) })
	t.Run("two locks", func(t *testing.T) { searchAll(t, twoLocks(), sampleEvery, form) })
}

func searchAll(t *testing.T, situations []situation, every int, form *strings.Replacer) {
	e := newEngine(t)
	e.form = form
	tried := interleave.Search(t, scenariosOf(situations), every, e.search)
	t.Logf("%d scenarios, %d interleavings, harmless differences: %v", tried, e.Orders, e.excused)
}

// An engine is a database with the engine's SQL and breakpoints.
type engine struct {
	*interleave.Driver
	t       *testing.T
	form    *strings.Replacer // rewrites the interleaved calls
	tables  []string
	resets  int
	excused map[string]int // the number of interleavings, by harmless difference
}

func newEngine(t *testing.T) *engine {
	dsn := pgtest.Shared(t).Database(t)
	store := pgruns.Store{DB: testutil.OpenDB(t, "pgx", dsn), Schema: "holdfast"}
	testutil.Check(t, store.Install(t.Context()))
	// Planning would take most of the time, and the records of expiries would fill the log.
	dsn += "&search_path=holdfast,public&plan_cache_mode=force_generic_plan&jit=off&log_min_messages=fatal"
	e := &engine{Driver: interleave.New(t, dsn, store.Schema), t: t, excused: map[string]int{}}
	e.Query(agingSQL)
	e.Query(string(testutil.Must(os.ReadFile("../testdata/listed.sql"))(t)))
	e.Query("PREPARE state AS " + stateSQL)
	e.tables = strings.Fields(e.Query(`SELECT string_agg(tablename, ' ') FROM pg_tables WHERE schemaname = 'holdfast'`)[0])

	// One message empties the tables, and lets the numbers begin at 1.
	e.Query(`CREATE FUNCTION public.empty() RETURNS void LANGUAGE plpgsql AS $$ BEGIN
		DELETE FROM ` + strings.Join(e.tables, "; DELETE FROM ") + `;
		INSERT INTO holdfast_epoch VALUES ('domain', now(), 'incarnation', 0, 0, holdfast_home());
		PERFORM setval('holdfast_token', 1, false);
	END $$`)
	// This check of the catalogue would take most of the time, and no call changes its result.
	e.Query(`CREATE OR REPLACE FUNCTION holdfast_is_usable(protocol int) RETURNS boolean LANGUAGE sql AS 'SELECT true'`)
	return e
}

// reset empties the tables, opens the sessions, and makes the calls of a setup.
func (e *engine) reset(setup []call) {
	e.resets++
	if e.resets%vacuumEvery == 0 {
		e.Query("VACUUM " + strings.Join(e.tables, ", "))
	}
	calls := slices.Concat([]call{"empty()", open("holder"), open("waiter"), open("third")}, setup)
	e.Query("SELECT " + strings.Join(calls, "; SELECT "))
}

// An outcome is what an order of a scenario's calls has answered and left behind.
type outcome struct {
	answers []string // in the order of [scenario.calls]
	state   []string // the columns of state.sql
}

func (o outcome) equals(other outcome) bool {
	return slices.Equal(o.answers, other.answers) && slices.Equal(o.state, other.state)
}

// grantNumber matches the number of a token, as answers and state.sql mark it. The groups are its lock and its value.
var grantNumber = regexp.MustCompile(`#(\w):(\d+)`)

// ranked replaces each number with its rank among those of its lock. Only their order is promised.
func (o outcome) ranked() outcome {
	numbers := map[string][]int{}
	for _, match := range grantNumber.FindAllStringSubmatch(o.String(), -1) {
		number, _ := strconv.Atoi(match[2])
		numbers[match[1]] = slices.Compact(slices.Sorted(slices.Values(append(numbers[match[1]], number))))
	}
	rank := func(text string) string {
		match := grantNumber.FindStringSubmatch(text)
		number, _ := strconv.Atoi(match[2])
		return fmt.Sprint("#", match[1], slices.Index(numbers[match[1]], number)+1)
	}
	for _, texts := range [][]string{o.answers, o.state} {
		for i := range texts {
			texts[i] = grantNumber.ReplaceAllStringFunc(texts[i], rank)
		}
	}
	return o
}

func (o outcome) String() string { return fmt.Sprintf("answers %q, state %q", o.answers, o.state) }

// serialOrders makes the stopped call whole, at each position among the other calls.
func (e *engine) serialOrders(s scenario) []outcome {
	var outcomes []outcome
	for position := range len(s.meanwhile) + 1 {
		e.reset(s.setup)
		before := e.answers(s.meanwhile[:position])
		stopped := e.answers([]call{s.stopped})
		after := e.answers(s.meanwhile[position:])
		outcomes = append(outcomes, outcome{slices.Concat(stopped, before, after), e.Query("EXECUTE state")}.ranked())
	}
	return outcomes
}

func (e *engine) answers(calls []call) []string {
	var answers []string
	for _, c := range calls {
		answers = append(answers, e.summary(c, interleave.Reply{Value: e.Query("SELECT " + c)[0]}))
	}
	return answers
}

// interleaved makes the other calls while the stopped one is at a breakpoint.
func (e *engine) interleaved(s scenario, stop int) (outcome, interleave.Result) {
	e.reset(s.setup)
	order := interleave.Order{Stop: stop}
	stopped := e.form.Replace(s.stopped)
	order.Steps[interleave.Stopped] = []string{"SELECT " + stopped + ", interleave.breakpoint('the commit')"}
	for _, c := range s.meanwhile {
		order.Steps[interleave.Other] = append(order.Steps[interleave.Other], "SELECT "+e.form.Replace(c))
	}
	result := e.Run(order)

	got := outcome{state: e.Query("EXECUTE state")}
	for i, reply := range slices.Concat(result.Replies[:]...) {
		got.answers = append(got.answers, e.summary(s.calls()[i], reply))
	}
	return got.ranked(), result
}

// search tries each stop of a scenario, and returns the first failure.
func (e *engine) search(s scenario) error {
	serial := e.serialOrders(s)
	for stop := 1; ; stop++ {
		got, result := e.interleaved(s, stop)
		if !slices.ContainsFunc(serial, got.equals) && !e.excuse(s, got, serial) {
			return mismatch(s, result.Place, got, serial)
		}
		// The call keeps its locks. Once the others wait at once, they do so at each later stop.
		if result.Place == "" || result.Excluded {
			return nil
		}
	}
}

func mismatch(s scenario, place string, got outcome, serial []outcome) error {
	lines := []string{
		"no serial order has this outcome",
		"setup:     " + strings.Join(s.setup, "; "),
		"stopped:   " + s.stopped,
		"before:    " + place,
		"meanwhile: " + strings.Join(s.meanwhile, "; "),
		"got:       " + got.String(),
	}
	for _, o := range serial {
		lines = append(lines, "serial:    "+o.String())
	}
	return errors.New(strings.Join(lines, "\n"))
}

// summary returns the part of an answer on which a client acts.
func (e *engine) summary(c call, reply interleave.Reply) string {
	if reply.Code != "" {
		return "error " + reply.Code
	}
	if reply.Value == "" {
		return "null"
	}
	var answer struct {
		State      string
		Outcome    string // of a cleared key
		Number     int    // of a grant
		Token      string `json:"token_prefix"`
		LimitInUse int    `json:"limit_in_use"`
		Attempt    int
		Held       []struct{ Grant string }
	}
	testutil.Check(e.t, json.Unmarshal([]byte(reply.Value), &answer))

	text := answer.State + answer.Outcome
	if answer.State == "" && answer.Outcome == "" {
		text = "revoked"
	}
	lock := "a"
	if strings.Contains(c, "'b'") {
		lock = "b"
	}
	if answer.State == "held" {
		text += fmt.Sprintf(" #%s:%d", lock, answer.Number)
	}
	if answer.Token != "" {
		number, rest, _ := strings.Cut(answer.Token, "@")
		text += fmt.Sprintf(" as #%s:%s %s", lock, number, strings.Split(rest, ".")[2])
	}
	if answer.LimitInUse > 0 {
		text += fmt.Sprintf(" for limit %d", answer.LimitInUse)
	}
	if answer.Attempt > 0 {
		text += fmt.Sprintf(" attempt %d", answer.Attempt)
	}
	var grants []string
	for _, held := range answer.Held {
		grants = append(grants, " "+held.Grant)
	}
	slices.Sort(grants)
	return text + strings.Join(grants, "")
}
