//go:build linux

package main

import (
	"cmp"
	"fmt"
	"slices"
)

// operations is the report's line about what the clients did.
func (r *run) operations() string {
	results := map[string]int{}
	for _, w := range r.history.byWrite {
		results[w.result]++
	}
	reads := 0
	for _, g := range r.history.reads {
		if g.ended != 0 {
			reads++
		}
	}
	ops := len(r.history.holds) + len(r.history.byWrite) + len(r.history.reads)
	return fmt.Sprintf("%d faults, %d operations: %d grants, %d reads, %d writes accepted, %d stale ones refused, %d failed, %d unknown",
		len(r.strikes), ops, len(r.history.grants), reads, results[resultDone], results[resultRefused], results[resultFailed], results[resultUnknown])
}

// revokes is the report's line about revocations.
func (r *run) revokes() string {
	immediate, graceful, armed := 0, 0, 0
	for _, v := range r.history.revokes {
		switch {
		case v.done == 0:
		case v.now:
			immediate++
		default:
			graceful++
		}
		if v.armed != 0 {
			armed++
		}
	}
	return fmt.Sprintf("%d immediate revokes, %d graceful ones, %d armed at gates", immediate, graceful, armed)
}

// sharedAndDecided is the report's line about readers, permits and the checks of linearizability.
func (r *run) sharedAndDecided() string {
	readers, shares, freed := 0, 0, 0
	for _, o := range r.history.holds {
		switch {
		case o.granted == 0:
		case o.shared:
			readers++
		case permits(o.lock) > 1:
			shares++
		}
	}
	asked := map[uint64]bool{}
	for _, ev := range r.watcher.events {
		asked[ev.grant] = asked[ev.grant] || ev.kind == eventRevoked
		if ev.kind == eventReleased && ev.cause == causeOperator && asked[ev.grant] {
			freed++
		}
	}
	return fmt.Sprintf("%d shared grants, %d permits, %d unacknowledged revokes; %d histories checked", readers, shares, freed, r.decided)
}

// acceptedAfter counts the accepted writes that began after an instant.
func (h *history) acceptedAfter(instant int64) (n int) {
	for _, w := range h.byWrite {
		if w.result == resultDone && w.began > instant {
			n++
		}
	}
	return n
}

// leastProgress returns the fewest writes that were accepted between two rounds of faults.
func (r *run) leastProgress() int {
	if len(r.strikes) == 0 {
		return 0
	}
	return slices.MinFunc(r.strikes, func(a, b strike) int { return cmp.Compare(a.writes, b.writes) }).writes
}
