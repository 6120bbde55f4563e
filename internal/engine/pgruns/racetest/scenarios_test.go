//go:build integration

package racetest

import (
	"fmt"
	"slices"

	"holdfast/internal/engine/pgruns"
)

// A call is an SQL expression. The sessions are holder, waiter and third, and the locks are a and b.
// Each scenario starts with empty tables and the base 0, so the grants have the numbers 1, 2 and so on.
type call = string

func acquire(session string, n int, lock string) call {
	return fmt.Sprintf("holdfast_acquire('%s', 0, %d, '%s', false)", session, n, lock)
}

// acquireWith asks for lock a with further arguments.
func acquireWith(terms, session string, n int) call {
	return fmt.Sprintf("holdfast_acquire('%s', 0, %d, 'a', false, %s)", session, n, terms)
}

// The terms of permits and readers.
const (
	ofTwo       = "2"
	ofThree     = "3"
	awaitsThree = "3, awaits_limit => true"
	shared      = "shared => true"
)

func try(session string, n int) call {
	return fmt.Sprintf("holdfast_acquire('%s', 0, %d, 'a', true)", session, n)
}

// drop cancels a request whose lock the client does not know.
func drop(session string, n int) call {
	return fmt.Sprintf("holdfast_release('%s', 0, %d, NULL)", session, n)
}

// release cancels or releases a request for lock a.
func release(session string, n int) call {
	return fmt.Sprintf("holdfast_release('%s', 0, %d, 'a')", session, n)
}

// giveBack releases a grant of lock a by its number.
func giveBack(session string, n, number int) call {
	return fmt.Sprintf("holdfast_release('%s', 0, %d, 'a', %d)", session, n, number)
}

func keepalive(session string) call { return fmt.Sprintf("holdfast_keepalive('%s')", session) }

func end(session string) call { return fmt.Sprintf("holdfast_end('%s')", session) }

func open(session string) call {
	return fmt.Sprintf("holdfast_open(%d, '%s', 3600000, 'channel', '', '')", pgruns.Protocol, session)
}

// openAnother removes expired sessions. A client never repeats this call with the same ID.
var openAnother call = fmt.Sprintf(
	"holdfast_open(%d, gen_random_uuid()::text, 3600000, 'channel', 'another', '')", pgruns.Protocol)

// restart makes the next grant raise the base.
const restart call = "restart()"

// expire stands for a pause that is longer than the session's TTL.
func expire(session string) call { return fmt.Sprintf("expire('%s')", session) }

// overstay stands for a revoked holder that keeps its grant for longer than its TTL.
const overstay call = "overstay()"

func revoke(atOnce bool) call {
	return fmt.Sprintf("holdfast_revoke('a', 1, 'operator', %t)", atOnce)
}

// A run is a request with a key.
type run struct {
	key                          string
	try, retry, await, noConfirm bool
}

func (r run) acquire(session string) call {
	return fmt.Sprintf("holdfast_acquire('%s', 0, 1, 'a', %t, 1, false, false, NULL, 'plain', '%s', %t, %t, %t)",
		session, r.try, r.key, r.retry, r.await, !r.noConfirm)
}

// waitersNumber is that of the waiter's grant. A list may have left a number unused.
const waitersNumber = "(SELECT number FROM holdfast_request WHERE session = 'waiter')"

func confirm(number any) call { return fmt.Sprintf("holdfast_confirm('a', %v, true)", number) }

func refund(number int) call { return fmt.Sprintf("holdfast_confirm('a', %d, false)", number) }

func succeed(session string, number any) call {
	return fmt.Sprintf("holdfast_release('%s', 0, 1, 'a', %v, 'succeeded')", session, number)
}

func fail(session string, number int) call {
	return fmt.Sprintf("holdfast_release('%s', 0, 1, 'a', %d, 'failed')", session, number)
}

const clearKey call = "holdfast_clear('a', 'monday')"

// A situation is a state of the tables, with the calls that can arrive in it. Any of them may be a
// copy, because a client sends a call again when its answer is late.
type situation struct {
	setup []call
	calls []call // each is stopped, and each is made while another is stopped
	// sequels are longer things that can happen during a stop. Each of their prefixes is tried too.
	sequels [][]call
}

// A scenario is searched with a stop before each statement of one call.
type scenario struct {
	setup     []call
	stopped   call
	meanwhile []call
}

func scenariosOf(situations []situation) []scenario {
	var scenarios []scenario
	for _, s := range situations {
		for _, stopped := range s.calls {
			for _, meanwhile := range s.sequences() {
				scenarios = append(scenarios, scenario{s.setup, stopped, meanwhile})
			}
		}
	}
	return scenarios
}

// calls returns the stopped call, followed by the others.
func (s scenario) calls() []call { return slices.Concat([]call{s.stopped}, s.meanwhile) }

// sequences returns the single calls and the prefixes of the sequels, each once.
func (s situation) sequences() [][]call {
	var sequences [][]call
	for _, c := range s.calls {
		sequences = append(sequences, []call{c})
	}
	for _, sequel := range s.sequels {
		for i := range sequel {
			prefix := sequel[:i+1]
			if !slices.ContainsFunc(sequences, func(known []call) bool { return slices.Equal(known, prefix) }) {
				sequences = append(sequences, prefix)
			}
		}
	}
	return sequences
}

// freeLock has a lock that is new, and one that has been used. n is the holder's next request.
func freeLock() []situation {
	monday := run{key: "monday"}
	var situations []situation
	for used, setup := range [][]call{nil, {acquire("holder", 1, "a"), drop("holder", 1)}} {
		n := used + 1
		situations = append(situations, situation{
			setup: setup,
			calls: []call{
				acquire("holder", n, "a"), try("waiter", 2), drop("holder", n), release("holder", n), end("holder"),
				monday.acquire("waiter"),
			},
			sequels: [][]call{
				{acquire("third", 1, "a"), drop("third", 1)},
				{acquire("holder", n, "a"), drop("holder", n), acquire("holder", n+1, "a")},
				{acquire("holder", n, "a"), acquire("holder", n+1, "b"), drop("holder", n)},
				{drop("holder", n), acquire("holder", n+1, "b"), drop("holder", n+1)},
				{drop("holder", n), drop("holder", n+1)},
				{end("holder"), acquire("third", 1, "a")},
				{expire("holder"), openAnother, acquire("third", 1, "a")},
				{monday.acquire("third"), confirm(n), succeed("third", n)},
			},
		})
	}
	return situations
}

// heldLock has a holder, with and without a waiter, and with either session expired.
func heldLock() []situation {
	hold := acquire("holder", 1, "a")
	wait := acquire("waiter", 1, "a")
	var situations []situation
	for _, setup := range [][]call{{hold}, {hold, wait}, {hold, wait, expire("holder")}, {hold, wait, expire("waiter")}} {
		situations = append(situations, situation{
			setup: setup,
			calls: []call{
				hold, wait, try("third", 1), drop("holder", 1), release("waiter", 1), keepalive("holder"),
				end("holder"), end("waiter"), openAnother, revoke(true), revoke(false),
			},
			sequels: [][]call{
				{drop("holder", 1), wait, release("waiter", 1)},
				{release("waiter", 1), acquire("waiter", 2, "a")},
				{release("waiter", 1), drop("holder", 1), acquire("third", 2, "a")},
				{acquire("holder", 2, "b"), drop("holder", 1)},
				{wait, keepalive("holder")},
				{openAnother, acquire("third", 2, "a")},
				{revoke(false), keepalive("holder")},
			},
		})
	}
	return situations
}

// revokedGrant has a holder that has yet to learn of its revocation, and one whose time to stop is over.
func revokedGrant() []situation {
	hold := acquire("holder", 1, "a")
	wait := acquire("waiter", 1, "a")
	var situations []situation
	for _, phase := range [][]call{nil, {keepalive("holder"), overstay}} {
		situations = append(situations, situation{
			setup:   slices.Concat([]call{hold, wait, revoke(false)}, phase),
			calls:   []call{hold, wait, keepalive("holder"), drop("holder", 1), release("waiter", 1), end("holder"), revoke(true)},
			sequels: [][]call{{drop("holder", 1), wait, acquire("holder", 2, "a")}},
		})
	}
	return situations
}

// permits has a semaphore of two that has room, is full, has a waiter, and has an expired holder.
func permits() []situation {
	first, second, wait := acquireWith(ofTwo, "holder", 1), acquireWith(ofTwo, "third", 1), acquireWith(ofTwo, "waiter", 1)
	var situations []situation
	for _, setup := range [][]call{nil, {first}, {first, second, wait}, {first, second, wait, expire("holder")}} {
		situations = append(situations, situation{
			setup: setup,
			calls: []call{
				first, second, wait, acquireWith(ofThree, "waiter", 2), acquire("third", 2, "a"), drop("holder", 1), release("waiter", 1),
				keepalive("holder"), end("holder"), revoke(true),
			},
			sequels: [][]call{{second, wait}, {drop("holder", 1), wait, drop("third", 1)}, {openAnother, wait}},
		})
	}
	return situations
}

// otherLimit has a semaphore of two with room, before a waiter with three.
func otherLimit() []situation {
	hold, wait := acquireWith(ofTwo, "holder", 1), acquireWith(awaitsThree, "waiter", 1)
	var situations []situation
	for _, setup := range [][]call{{hold}, {hold, wait}, {hold, wait, expire("holder")}} {
		situations = append(situations, situation{
			setup: setup,
			calls: []call{
				wait, acquireWith(ofTwo, "third", 1), acquireWith(awaitsThree, "third", 2),
				release("holder", 1), release("waiter", 1),
			},
		})
	}
	return situations
}

// newBase has two locks whose next grant, or the end of a session that holds both, must raise the base.
func newBase() []situation {
	queues := []call{
		acquire("holder", 1, "a"), acquire("holder", 2, "b"), acquire("waiter", 1, "a"), acquire("waiter", 2, "b"),
	}
	return []situation{{
		setup:   []call{restart},
		calls:   []call{acquire("holder", 1, "a"), acquire("waiter", 1, "b")},
		sequels: [][]call{{acquire("third", 1, "b"), drop("third", 1), acquire("third", 2, "b")}},
	}, {
		setup: append(queues, restart),
		calls: []call{end("holder"), drop("holder", 1), drop("holder", 2), revoke(true)},
	}}
}

// readers has a reader alone, a reader before a writer and another reader, and a writer before two readers.
func readers() []situation {
	read, join := acquireWith(shared, "holder", 1), acquireWith(shared, "third", 1)
	write := acquire("waiter", 1, "a")
	var situations []situation
	for _, setup := range [][]call{{read}, {read, write, join}, {read, write, join, expire("waiter")}, {write, read, join}} {
		situations = append(situations, situation{
			setup: setup,
			calls: []call{
				read, join, write, drop("holder", 1), release("waiter", 1), keepalive("holder"), end("holder"), revoke(false), revoke(true),
			},
			sequels: [][]call{{revoke(false), join}, {drop("holder", 1), write, release("waiter", 1)}, {openAnother, join}},
		})
	}
	return situations
}

// twoLocks has two sessions, each of which holds the lock that the other waits for.
func twoLocks() []situation {
	requests := []call{acquire("holder", 1, "a"), acquire("waiter", 1, "b"), acquire("holder", 2, "b"), acquire("waiter", 2, "a")}
	var situations []situation
	for _, expired := range [][]call{nil, {expire("holder")}, {expire("holder"), expire("waiter")}} {
		situations = append(situations, situation{
			setup: slices.Concat(requests, expired),
			calls: []call{
				acquire("holder", 2, "b"), acquire("waiter", 2, "a"), acquire("third", 1, "b"), drop("holder", 1),
				keepalive("holder"), end("holder"), end("waiter"), openAnother,
			},
		})
	}
	return situations
}

// keyedRuns has a run in each phase, and a waiter with each option.
func keyedRuns() []situation {
	monday := run{key: "monday"}
	hold := monday.acquire("holder")
	waiters := []run{monday, {key: "monday", retry: true}, {key: "monday", await: true}, {key: "tuesday"}, {key: "tuesday", noConfirm: true}}
	var situations []situation
	for _, waiter := range waiters {
		wait := waiter.acquire("waiter")
		work := []call{wait, confirm(waitersNumber), succeed("waiter", waitersNumber)}
		for _, phase := range [][]call{nil, {confirm(1)}, {expire("holder")}, {confirm(1), expire("holder")}} {
			situations = append(situations, situation{
				setup: slices.Concat([]call{hold, wait}, phase),
				calls: []call{
					hold, wait, run{key: "monday", try: true}.acquire("third"),
					confirm(1), refund(1), succeed("holder", 1), revoke(true), clearKey,
				},
				sequels: [][]call{
					work,
					slices.Concat([]call{fail("holder", 1)}, work),
					slices.Concat([]call{end("holder")}, work),
					{confirm(1), succeed("holder", 1), wait},
					{refund(1), drop("holder", 1), wait},
					{release("waiter", 1)},
					{keepalive("holder")},
				},
			})
		}
	}
	return situations
}

// loneRun has grants that nobody awaits, with and without a run. A list serves their calls as usual ones.
func loneRun() []situation {
	hold, wait := run{key: "monday"}.acquire("holder"), run{key: "monday"}.acquire("waiter")
	others := []call{wait, end("holder"), openAnother, keepalive("holder"), revoke(true), revoke(false)}
	var situations []situation
	for _, phase := range [][]call{nil, {expire("holder")}} {
		for _, setup := range [][]call{{hold}, {hold, confirm(1)}} {
			situations = append(situations, situation{
				setup: slices.Concat(setup, phase),
				calls: slices.Concat([]call{confirm(1), succeed("holder", 1), clearKey}, others),
			})
		}
		plain := acquire("holder", 1, "a")
		situations = append(situations, situation{
			setup: slices.Concat([]call{plain}, phase),
			calls: slices.Concat([]call{plain, giveBack("holder", 1, 1)}, others),
		})
	}
	return situations
}
