package shard

import "slices"

// An assignment is the state of a group's locks, from which each worker computes its plan.
type assignment struct {
	members []uint64 // their sessions, in the order of joining
	shards  []shardState
}

type shardState struct {
	holder    uint64 // a session, or 0 if the shard is free
	contended bool   // another worker is queued for it
	stuck     bool   // its holder did not hand it over within maxHandover
}

// An action is what one worker should do about one shard.
type action uint8

const (
	ignore  action = iota // leave the shard to others, and cancel any wait for it
	request               // queue for it
	keep                  // keep running it
	yield                 // stop and release it
)

// plan returns the action of the worker with the given session for each shard.
//
// Earlier members have the larger quotas, so a join never raises another member's quota
// and a departure never lowers one. A holder's highest shards above its quota are spare.
// Free and spare shards are dealt in index order to the members below their quota. A
// handover removes a shard from that list and a place from its receiver, so the rest of
// the plan stays the same.
//
// A spare shard is yielded only when a worker waits for it. A member that renews its
// session but never acts therefore takes nothing from the others. Stuck shards count
// against their holder's quota first, so that it gives up others in their place.
func (a *assignment) plan(self uint64) []action {
	count, members := len(a.shards), len(a.members)
	room := make(map[uint64]int, members) // how many more shards each member may hold
	for rank, member := range a.members {
		room[member] = (count - rank + members - 1) / members
	}

	kept := make([]bool, count) // never for free shards and those of non-members
	for _, stuck := range []bool{true, false} {
		for index, shard := range a.shards {
			if shard.stuck == stuck && room[shard.holder] > 0 {
				kept[index] = true
				room[shard.holder]--
			}
		}
	}

	actions := make([]action, count)
	var available []int
	for index, shard := range a.shards {
		spare := !kept[index]
		if spare {
			available = append(available, index)
		}
		switch {
		case shard.holder != self:
		case spare && shard.contended:
			actions[index] = yield
		default:
			actions[index] = keep
		}
	}

	rank := slices.Index(a.members, self)
	if rank < 0 {
		return actions
	}
	for _, earlier := range a.members[:rank] {
		available = available[room[earlier]:]
	}
	for _, index := range available[:room[self]] {
		actions[index] = request
	}
	return actions
}
