//go:build integration

package modeltest

import (
	"slices"
	"time"

	"holdfast/fence"
	"holdfast/internal/driver"
	"holdfast/internal/engine/pgruns"
	"holdfast/internal/state/core"
)

// viewQuery reads a lock with the operator's functions. These only count the waiters, so it adds the queue.
const viewQuery = `SELECT @.holdfast_read_lock($1)::jsonb
|| @.holdfast_read_runs($1, $2::int, true)::jsonb
|| jsonb_build_object(
	'Status', @.holdfast_read_job($1, $2::int),
	'Queue', (SELECT json_agg(concat_ws('.', (r).session, (r).lane, (r).n) ORDER BY (r).ticket)
		FROM @.holdfast_leased
		WHERE lock = $1 AND state = 'waiting' AND lost_at IS NULL))`

// jobStatus is the result of holdfast_read_job.
type jobStatus struct {
	Job struct {
		Cron, Failures string
		TimeZone       string `json:"time_zone"`
		EveryMS        int64  `json:"every_ms"`
		Since          time.Time
		Succeeded      bool
		Retired        *time.Time
	}
	Now            time.Time
	Recent         []struct{ Running bool }
	LastRun        *driver.Run
	FailedKeyCount int
	FailedKeys     []driver.Run
}

func (e *engine) view(lock string) lockView {
	var found struct {
		pgruns.Lock
		Status *jobStatus
		Queue  []string
	}
	e.db.query(&found, viewQuery, lock, len(keys))
	v := lockView{runs: found.Runs, keyCount: found.RunCount, lastSuccess: found.LastSuccess}
	v.limit = found.Limit
	for _, h := range found.Holders {
		t := e.token(lock, h.TokenPrefix)
		v.holders = append(v.holders, holderView{h.Number, t.Number, t.Slot, t.Mode == fence.Shared, h.Held, h.RevokeCause})
	}
	for _, name := range found.Queue {
		i := slices.IndexFunc(e.clients.calls, func(r *call) bool { return r.id.String() == name })
		v.queue = append(v.queue, e.clients.calls[i].id)
	}
	if found.Waiters != len(v.queue) {
		e.db.fail("lock %s counts %d waiters, but its queue is %v", lock, found.Waiters, v.queue)
	}
	if s := found.Status; s != nil {
		v.job = &jobView{
			schedule: describeSchedule(core.Schedule{Cron: s.Job.Cron, TimeZone: s.Job.TimeZone, Every: time.Duration(s.Job.EveryMS) * time.Millisecond}),
			rule:     s.Job.Failures, sinceAgo: s.Now.Sub(s.Job.Since), succeeded: s.Job.Succeeded,
			retired: s.Job.Retired != nil, running: len(s.Recent) > 0 && s.Recent[0].Running,
			lastRun: s.LastRun, failedCount: s.FailedKeyCount, failed: s.FailedKeys,
		}
	}
	return v
}
