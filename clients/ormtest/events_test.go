//go:build integration && linux

package ormtest

import (
	"fmt"
	"slices"
)

// An event is something that could let a block's statement commit outside its transaction.
// Each runs twice on every database: once with its takeover, and once without. After a takeover
// nothing may commit. Without one, the call's result must be true about what was written.
type event struct {
	name  string
	steps []step
	// The test's actions: before the block, during its pause, after the pause, and after its answer.
	before, meanwhile, resumed, afterwards []action

	current, stale outcome

	needsHandle bool // needs a gate that gives the block a handle of its own
	timesOut    bool // needs a database on which a lock timeout rolls back
}

type action int

const (
	takeOverLock action = iota // a successor arms the gate
	lockRows                   // a rival locks the rows "b" and "c"
	wantFirstRow               // the rival starts to wait for the block's row "a"
	getFirstRow                // the rival has that row, so the block was rolled back
	awaitBlocked               // a statement of the block waits for the rival
	unlockRows                 // the rival rolls back
	useKept                    // the runner writes through the handle of its last block
)

var (
	unsendable = step{Do: "unsendable"}

	nothing = fails("", "stale", "aborted", "usage", "application", "other")
	// An ORM of TypeScript leaves autocommit on, so on MySQL it can only report the later write.
	nothingOrReported = nothing.or(partial.leaving("c"))
)

// sibling starts a task that writes "b", "c" and many more rows, and ignores its errors.
func sibling() step {
	writes := []step{try(plain("b")), try(plain("c"))}
	for i := range 30 {
		writes = append(writes, try(plain(fmt.Sprint("d", i))))
	}
	return step{Do: "sibling", Steps: writes}
}

// A second pause keeps the block from ending during the takeover, which could then close an idle connection of the pool.
var events = []event{
	{
		name:    "first statement fails in the driver",
		before:  []action{takeOverLock},
		steps:   []step{try(unsendable), try(insert("a"))},
		current: committed("a").or(nothing), stale: nothing,
	},
	{
		name:      "first statement fails in the driver, then a pause",
		steps:     []step{try(unsendable), pause, try(plain("a"))},
		meanwhile: []action{takeOverLock},
		current:   committed("a").or(nothing), stale: nothing,
	},
	{
		name:      "deadlock",
		steps:     []step{plain("a"), pause, try(insert("b")), try(insert("c")), pause},
		meanwhile: []action{lockRows, wantFirstRow},
		resumed:   []action{getFirstRow, takeOverLock, unlockRows},
		current:   nothingOrReported, stale: nothing,
	},
	{
		name:      "deadlock, and the block fails later",
		steps:     []step{plain("a"), pause, try(plain("b")), try(plain("c")), pause, fail},
		meanwhile: []action{lockRows, wantFirstRow},
		resumed:   []action{getFirstRow, takeOverLock, unlockRows},
		current:   nothingOrReported, stale: nothing,
	},
	{
		name:      "deadlock in a batch",
		steps:     []step{plain("a"), pause, try(batch(insert("b"), insert("c"))), pause, fail},
		meanwhile: []action{lockRows, wantFirstRow},
		resumed:   []action{getFirstRow, takeOverLock, unlockRows},
		current:   nothingOrReported, stale: nothing,
	},
	{
		name: "lock timeout", timesOut: true,
		before:    []action{lockRows},
		steps:     []step{plain("a"), try(insert("b")), pause, try(insert("c"))},
		meanwhile: []action{unlockRows, takeOverLock},
		current:   nothingOrReported, stale: nothing,
	},
	{
		name: "lock timeout, and the block fails later", timesOut: true,
		before:    []action{lockRows},
		steps:     []step{plain("a"), try(plain("b")), pause, try(plain("c")), fail},
		meanwhile: []action{unlockRows, takeOverLock},
		current:   nothingOrReported, stale: nothing,
	},
	{
		name: "sibling is still writing", needsHandle: true,
		before:    []action{lockRows},
		steps:     []step{plain("a"), sibling(), pause, fail},
		meanwhile: []action{awaitBlocked},
		resumed:   []action{takeOverLock, unlockRows},
		current:   nothing, stale: nothing,
	},
	{
		name: "handle is used afterwards", needsHandle: true,
		steps:      []step{plain("a")},
		afterwards: []action{takeOverLock, useKept},
		current:    committed("a"), stale: committed("a"),
	},
}

// eventsOf returns the events that a row's library allows, with and without their takeovers.
func eventsOf(l language) (all []event) {
	for _, e := range events {
		if e.needsHandle && l.usesOwnConnection {
			continue
		}
		if l.commitsLikeDriver && !slices.ContainsFunc(e.steps, func(s step) bool { return s.Do == fail.Do }) {
			e.current.mayReturn = true
			e.stale.mayReturn = true
			if later := e.current.alternative; later != nil && later.rows == "c" {
				e.current = e.current.or(committed("c")) // the write after the lost transaction is a new one
			}
		}
		all = append(all, e.withoutTakeover(), e.withTakeover())
	}
	return all
}

func (e event) withTakeover() event {
	e.name += "/stale"
	e.current = e.stale
	return e
}

func (e event) withoutTakeover() event {
	e.name += "/current"
	for _, actions := range []*[]action{&e.before, &e.meanwhile, &e.resumed, &e.afterwards} {
		*actions = slices.DeleteFunc(slices.Clone(*actions), func(a action) bool { return a == takeOverLock })
	}
	return e
}
