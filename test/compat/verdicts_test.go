//go:build integration

package compat

import (
	"errors"
	"flag"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"

	"holdfast/fence"
	"holdfast/internal/testkit/testbin"
)

var (
	verdictSeed  = flag.Uint64("verdict-seed", 1, "the seed of TestSameVerdictsAsTheLastRelease")
	verdictSteps = flag.Int("verdict-steps", 1000, "its number of armings and transactions")
)

// What a transaction's fencing has left in its session, without the transaction's own ID and the schema.
const fencedState = `SELECT (SELECT array_agg(regexp_replace(replace(coalesce(current_setting(name, true), ''), ' "holdfast".', ''),
	'(^| )' || coalesce(pg_current_xact_id_if_assigned()::text, 'none') || '(/\S+)?( |$)', ' own '))
	FROM unnest('{holdfast.fenced,holdfast.token,holdfast.admitted,holdfast.deferred,client_min_messages,idle_in_transaction_session_timeout}'::text[]) AS name),
	ARRAY(SELECT (classid, objid, mode) FROM pg_locks WHERE locktype = 'advisory' AND pid = pg_backend_pid() ORDER BY 1)`

const storedState = `SELECT ARRAY(SELECT (lock, domain, slot, number, token) FROM holdfast.holdfast_gate_mark ORDER BY 1),
	ARRAY(SELECT i FROM holdfast.holdfast_gate_intent AS i ORDER BY 1)`

// The gate has short paths for usual tokens, which must decide as its general ones do.
func TestSameVerdictsAsTheLastRelease(t *testing.T) {
	c := &gateComparison{t: t, random: rand.New(rand.NewPCG(*verdictSeed, 0)), numbers: map[string]uint64{}, seen: map[string]int{}}
	c.writes = map[string]string{}
	for _, lock := range []string{"invoices", "a b", "a%20b", "é@.x0.", "large"} {
		c.writes[lock] = guardedWrites["invoices"]
	}
	c.numbers["large"] = math.MaxInt64 - 30
	for i, binary := range []string{lastRelease().binary(t), testbin.Holdfast(t)} {
		dsn := newShop(t, binary, map[string][]string{"invoices": guardFlags["invoices"]}).dsn
		for _, side := range []*connPair{&c.holder, &c.rival} {
			side[i] = must(pgconn.Connect(t.Context(), dsn))(t)
			defer side[i].Close(t.Context())
		}
	}
	for range *verdictSteps {
		c.step(c.anyLock())
		c.both(c.holder, storedState)
	}
	t.Logf("verdicts: %v", c.seen)
	for _, verdict := range strings.Fields("COMMIT CALL ZHF01 ZHF04 ZHF11 ZHF12 ZHF13 ZHF14 ZHF15 ZHF16 ZHF17 ZHF18 ZHF19") {
		if c.seen[verdict] == 0 {
			t.Errorf("no call ended with %s", verdict)
		}
	}
}

// A connPair has a connection to the release's gate, and one to this tree's.
type connPair [2]*pgconn.PgConn

type gateComparison struct {
	t             *testing.T
	random        *rand.Rand
	holder, rival connPair
	writes        map[string]string // by lock
	numbers       map[string]uint64 // of each lock's newest token
	seen          map[string]int
}

// both runs a statement in both databases, and reports whether it succeeded.
func (c *gateComparison) both(conns connPair, statement string) (ok bool) {
	var verdicts, rows [2]string
	for i, conn := range conns {
		results, err := conn.Exec(c.t.Context(), statement).ReadAll()
		ok = err == nil
		if refusal, refused := errors.AsType[*pgconn.PgError](err); refused {
			verdicts[i] = refusal.Code
			continue
		}
		check(c.t, err)
		verdicts[i], rows[i] = results[0].CommandTag.String(), fmt.Sprintf("%s", results[0].Rows)
	}
	if verdicts[0] != verdicts[1] || rows[0] != rows[1] {
		c.t.Fatalf("with -verdict-seed %d: %s\nthe release: %s %s\nthis tree:   %s %s", *verdictSeed, statement, verdicts[0], rows[0], verdicts[1], rows[1])
	}
	c.seen[verdicts[0]]++
	return ok
}

func (c *gateComparison) oneOf(choices ...string) string { return choices[c.random.IntN(len(choices))] }

func (c *gateComparison) anyLock() string { return c.oneOf(slices.Sorted(maps.Keys(c.writes))...) }

// usually returns usual three times out of four.
func (c *gateComparison) usually(usual string, others ...string) string {
	return c.oneOf(usual, usual, usual, c.oneOf(others...))
}

// token returns a literal: usually the lock's newest token, and otherwise one that is near it.
func (c *gateComparison) token(lock string) string {
	t := token(1)
	t.Lock = lock
	number, rest := max(c.numbers[lock], 1), strings.TrimPrefix(t.String(), "1")
	text := fmt.Sprint(number, rest)
	others := []string{fmt.Sprint(number-1, rest), fmt.Sprint(number+1, rest), "0" + text, "+" + text, " " + text, rest, text + "@", text + "%", text + "\n", strings.Repeat("9", 25) + rest, ""}
	for _, kind := range []string{".s0.", ".r0.", ".x1.", ".x0e.", ".x00."} {
		others = append(others, strings.Replace(text, ".x0.", kind, 1))
	}
	others = append(others, strings.Replace(text, rest[33:51], ".00000000000000ff.", 1)) // another incarnation
	if number > 8 {                                                                      // by now the gate has its domain
		others = append(others, strings.Replace(text, t.Domain.String(), fence.Domain{0xff}.String(), 1))
	}
	return "'" + c.usually(text, others...) + "'"
}

func (c *gateComparison) step(lock string) {
	switch c.random.IntN(12) {
	case 0, 1, 2:
		c.numbers[lock]++
		c.both(c.holder, `CALL holdfast.holdfast_arm(`+c.token(lock)+`)`)
	case 3: // an arming that stops after its intent, or none
		c.numbers[lock]++
		c.both(c.holder, c.oneOf(`SELECT`, `SELECT holdfast.holdfast_guard_announce(`+c.token(lock)+`)`))
		c.numbers[lock] -= c.random.Uint64N(2)
	default:
		c.transaction(lock)
	}
}

func (c *gateComparison) transaction(lock string) {
	c.both(c.holder, c.usually(`BEGIN`, `BEGIN ISOLATION LEVEL REPEATABLE READ`, `BEGIN ISOLATION LEVEL SERIALIZABLE`, `BEGIN READ ONLY`))
	first, other := c.token(lock), c.token(c.anyLock())
	tokens := c.usually(first, first+","+other, other+","+first, first+","+first, "ARRAY["+first+"]", "NULL", "")
	call := func(tokens, ticket string) string {
		return fmt.Sprintf(`SELECT set_config('test.ticket', holdfast.holdfast_fence(ARRAY[%s]::text[], %s, %s), true) = 'read-only'`,
			tokens, ticket, c.usually("NULL", "'1 h'", "'0'"))
	}
	for _, statement := range []string{
		`SAVEPOINT start`,
		call(tokens, "NULL"),
		c.usually(`SELECT`, `ROLLBACK TO start`, call(other, "NULL"), `SELECT holdfast.holdfast_carry(`+other+`, '1 h')`),
		c.usually(c.writes[lock], `SELECT`),
		call(c.usually(tokens, other), c.usually(`current_setting('test.ticket')`, "NULL", "'1/2/3'")),
	} {
		if !c.both(c.holder, statement) {
			break
		}
		c.both(c.holder, fencedState)
	}
	if c.random.IntN(5) == 0 { // only the check at the commit can notice this
		c.numbers[lock]++
		c.both(c.rival, `SELECT holdfast.holdfast_guard_raise(`+c.token(lock)+`)`)
	}
	c.both(c.holder, `COMMIT`)
}
