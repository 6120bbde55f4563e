package nodeloop

import (
	"slices"
	"time"

	"holdfast/internal/state/core"
	"holdfast/internal/state/keyspace"
)

// An entry is applied in one turn, which must stay far shorter than a stall even
// on a shared core. These are the server's bounds for one entry.
const (
	MaxEntryCommands = 1024
	MaxEntryBytes    = 1 << 20
)

// sizeLimit returns the largest [size] of a command. The largest etcd request exceeds
// MaxEntryBytes, and has an entry to itself.
func sizeLimit(cmd core.Command) int {
	if _, ok := cmd.(core.KVTxn); ok {
		return 2 * MaxEntryBytes
	}
	return MaxEntryBytes
}

// nextBatch removes the next entry's commands from the queues, by priority and
// then by arrival. The first command always fits.
func (l *Loop) nextBatch() (items []proposal) {
	q, st := &l.proposals, l.State()
	bytes, ends, data := 0, 0, int64(0)
	var keys keyspace.Pending
	for _, e := range q.inFlight {
		// Each unapplied command may add a grant or wait that endCost cannot see.
		data += e.data
		ends += len(e.items)
		for _, p := range e.items {
			ends += keyCost(st, &keys, p.cmd)
		}
	}
	items = slices.Grow(q.spare, min(q.queued(), l.cfg.EntryCommands))
	q.spare = nil
	for _, queue := range []*[]proposal{&q.lease, &q.urgent, &q.ordinary} {
		for i, p := range *queue {
			cost := endCost(st, p.cmd) + keyCost(st, &keys, p.cmd)
			ends += cost
			bytes += size(p.cmd)
			// An older cluster version cannot apply audit records.
			audited := p.audit != nil && st.Version() >= core.VersionOf(*p.audit)
			if audited {
				bytes += size(*p.audit)
			}
			// The loop answers no keepalive while it applies an entry, so limit that work.
			tooCostly := (cost > 0 || len(q.inFlight) > 0) && ends > l.cfg.EntryEnds
			full := len(items) >= l.cfg.EntryCommands || bytes > MaxEntryBytes || tooCostly
			if full && len(items) > 0 {
				clear((*queue)[:i])
				*queue = (*queue)[i:]
				return items
			}
			// The state has changed since the command was queued.
			if err := l.admitStorage(p.cmd, data); err != nil && p.client {
				notify(l.cfg.Observer.Refused, err)
				q.answer(p, Answer{Err: err})
				continue
			}
			items = append(items, p)
			data += dataBytes(p.cmd)
			if audited {
				items = append(items, proposal{cmd: *p.audit, reply: func(Answer) {}})
			}
		}
		clear(*queue)
		*queue = (*queue)[:0]
	}
	return items
}

// withTimeOfDay begins an entry with a correction of the time of day, if one is needed.
func (l *Loop) withTimeOfDay(items []proposal, now time.Duration) []proposal {
	st := l.State()
	if l.cfg.UnixMilli == nil || st.Version() < core.SchedulesVersion {
		return items
	}
	actual := l.cfg.UnixMilli()
	if drift := actual - st.UnixMilliAt(l.lease.Clock(now)); max(drift, -drift) <= core.MaxDrift.Milliseconds() {
		return items
	}
	return slices.Insert(items, 0, proposal{cmd: core.SetTime{UnixMilli: actual}, reply: func(Answer) {}})
}

// endCost is the number of grants, waits and lanes that a command removes.
func endCost(st *core.State, cmd core.Command) int {
	switch c := cmd.(type) {
	case core.End:
		return st.EndCost(c.ID)
	case core.Expire:
		return st.EndCost(c.ID)
	case core.Release:
		return st.GrantEndCost(c.Grant, !c.Failed)
	case core.ConfirmRun:
		return st.GrantEndCost(c.Grant, true) // it can refuse as many waiters as a success
	case core.Revoke:
		return st.RevokeCost(c)
	case core.Reopen:
		return st.ReopenCost(c.Lock)
	case core.ForgetRuns, core.ClearRuns, core.RetireJob, core.DismissFailures:
		return core.MaxForgotten
	case core.Cancel:
		if req, r, ok := st.Lane(c.Session, c.Request.Lane); ok && req == c.Request && r.Status == core.Granted {
			return st.GrantEndCost(r.Grant.Number, false)
		}
	}
	return 0
}

// size is about how many bytes a command takes in the log.
func size(cmd core.Command) int {
	const fixed = 160
	switch c := cmd.(type) {
	case core.Open:
		return fixed + len(c.Label) + len(c.Host)
	case core.Acquire:
		return fixed + len(c.Lock) + len(c.Value) + len(c.OnceFor) + len(c.Run.Schedule)
	case core.ClearRun:
		return fixed + len(c.Lock) + len(c.Key) + len(c.By)
	case core.SetJob, core.DeclareJob, core.RetireJob, core.DismissFailures, core.StartFailed:
		return fixed + core.MaxLockName + core.MaxRunKey + 3*core.MaxLabel
	case core.ClearRuns:
		return fixed + len(c.By) + len(c.Locks)*(core.MaxLockName+2)
	case core.Put:
		return fixed + len(c.Lock) + len(c.Value)
	case core.Delete:
		return fixed + len(c.Lock)
	case core.ConfirmRun:
		return fixed + len(c.Lock)
	case core.Revoke:
		return fixed + len(c.Lock) + len(c.By)
	case core.EndPeriod:
		return fixed + len(c.Lock) + len(c.By)
	case core.Audit:
		return fixed + len(c.Call) + len(c.By) + len(c.Credential) + len(c.Peer) + len(c.On) + len(c.Kind) + len(c.Told)
	case core.TokenRefused:
		return fixed + len(c.Lock) + len(c.Gate) + len(c.Use) + len(c.Kind) + len(c.Offered.Lock) + len(c.Seen.Lock) + len(c.Place) + len(c.From) + len(c.Peer) + len(c.First) + len(c.Last)
	case core.SetPolicy:
		return fixed + len(c.Document)
	case core.Suspect:
		return fixed + 10*len(c.Sessions)
	case core.Clear:
		return fixed + 10*len(c.Sessions)
	}
	return fixed + keySize(cmd)
}
