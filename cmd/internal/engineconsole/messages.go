package engineconsole

import (
	"time"

	"holdfast/cmd/internal/pgoperator"
	"holdfast/engine/cluster"
	"holdfast/internal/wire"
	pb "holdfast/internal/wire/holdfastv1"
)

// No message has a session's ID: on the engine, whoever knows that can end the session.

func diagnosisMessage(a *pgoperator.Activity, s *pgoperator.Survey) *pb.DiagnoseResponse {
	r := &a.Report
	out := &pb.DiagnoseResponse{
		Waiters: uint32(r.Waiters), QueueCount: uint32(r.QueueCount), LongestQueue: uint32(r.LongestQueue),
		JobCount: uint32(s.Total), UnhealthyJobCount: uint32(s.Unhealthy), Incomplete: s.Incomplete,
		OverdueHoldCount: uint32(r.OverdueCount), Totals: &pb.Totals{Locks: uint64(a.HeldLocks), WholeCluster: true},
		Read: &pb.ReadInfo{},
	}
	for _, q := range a.Queues {
		queue := &pb.Queue{Lock: q.Lock, Waiters: uint32(q.Waiters), Oldest: waiterMessage(q.Oldest)}
		out.Queues = append(out.Queues, queue)
	}
	for _, l := range a.Overdue {
		for _, h := range l.Holders {
			if h.Overdue {
				out.OverdueHolds = append(out.OverdueHolds, &pb.OverdueHold{Lock: l.Name, Holder: holderMessage(h)})
			}
		}
	}
	for _, j := range s.Overview() {
		out.Jobs = append(out.Jobs, jobMessage(s.Jobs[j.Lock]))
	}
	return out
}

func inspectionMessage(in inspection) *pb.InspectLockResponse {
	past := &pb.LockPast{
		LossesFromUnixMs:    unixMillis(in.history.LossesSince),
		LongHoldsFromUnixMs: unixMillis(in.history.LongHoldsSince),
	}
	for _, g := range in.history.Notable {
		past.Ended = append(past.Ended, endedMessage(g))
	}
	return &pb.InspectLockResponse{Lock: lockMessage(in.lock), Job: jobMessage(in.job), Past: past, Read: &pb.ReadInfo{}}
}

func lockMessage(l *cluster.Lock) *pb.Lock {
	out := &pb.Lock{
		Name: l.Name, Limit: l.Limit, Sealed: l.Sealed, HolderCount: uint32(len(l.Holders)), Waiters: uint32(l.Waiters),
		RunCount: uint32(l.RunCount), LastSuccess: runMessage(l.LastSuccess),
	}
	for _, h := range l.Holders {
		out.Holders = append(out.Holders, holderMessage(h))
	}
	for _, w := range l.Queue {
		out.Queue = append(out.Queue, waiterMessage(w))
	}
	for _, r := range l.Runs {
		out.Runs = append(out.Runs, runMessage(&r))
	}
	if len(out.Runs) > 0 {
		out.Runs[0].Dismissed = l.LastRunDismissed
	}
	if h := l.LastHold; h != nil {
		out.LastHold = &pb.LastHold{
			Label: h.Label, Host: h.Host, GrantedUnixMs: unixMillis(h.Since), EndedUnixMs: unixMillis(h.Ended),
		}
	}
	return out
}

func holderMessage(h cluster.Holder) *pb.Holder {
	return &pb.Holder{
		Grant: h.Grant, Token: h.Token.String(), TokenNumber: h.Token.Number, Slot: h.Token.Slot, Shared: h.Shared,
		Label: h.Label, Host: h.Host, Kind: h.Kind, Overdue: h.Overdue,
		HeldMs: wire.Millis(h.Held), GrantedUnixMs: unixMillis(h.Since),
		Revoked: h.Revoked, RevokeCause: h.RevokeWhy, RevokeBy: h.RevokeBy,
		LastHeardMs: new(wire.Millis(*h.LastHeard)), TtlLeftMs: wire.Millis(h.TTLLeft),
	}
}

func waiterMessage(w cluster.Waiter) *pb.Waiter {
	return &pb.Waiter{
		Label: w.Label, Host: w.Host, Shared: w.Shared, Place: uint32(w.Place), WaitedMs: wire.Millis(w.Waited),
		OnceFor: w.OnceFor, Kind: w.Kind,
	}
}

func endedMessage(g cluster.EndedGrant) *pb.EndedGrant {
	return &pb.EndedGrant{
		Event: &pb.Event{
			Kind: g.Kind, Cause: g.Cause, Lock: g.Lock, Label: g.Label, Host: g.Host, OnceFor: g.OnceFor, Failed: g.Failed,
			Grant: g.Grant, TokenNumber: g.TokenNumber, By: g.By, UnixMs: unixMillis(g.Time),
		},
		AgoMs: wire.Millis(g.Ago), HeldMs: new(wire.Millis(*g.Held)), GrantedUnixMs: unixMillis(g.Since),
		Revoked: g.Revoked,
	}
}

// jobMessage returns nil for nil.
func jobMessage(j *cluster.Job) *pb.Job {
	if j == nil {
		return nil
	}
	out := &pb.Job{
		Lock: j.Name, Retired: j.Retired, Running: j.Running, Overdue: j.Overdue, Missed: timeText(j.Missed),
		NextDue: timeText(j.NextDue), Deadline: timeText(j.Deadline), Succeeded: timeText(j.Succeeded),
		LastRun: runMessage(j.LastRun), FailedKeyCount: uint32(j.FailedKeyCount),
	}
	if out.LastRun != nil {
		out.LastRun.Dismissed = j.LastRunDismissed
	}
	if s := j.Schedule; s != nil {
		out.Schedule = &pb.Schedule{
			Cron: s.Cron, TimeZone: s.TimeZone, EveryMs: wire.Millis(s.Every), GraceMs: wire.Millis(s.Grace),
			AutomaticGrace: s.AutomaticGrace, Failures: s.Failures,
		}
	}
	for _, r := range j.FailedKeys {
		out.FailedKeys = append(out.FailedKeys, runMessage(&r))
	}
	return out
}

// runMessage returns nil for nil.
func runMessage(r *cluster.Run) *pb.Run {
	if r == nil {
		return nil
	}
	out := &pb.Run{
		Key: r.Key, Outcome: r.Outcome, Attempts: uint32(r.Attempts), Grant: r.Grant, Label: r.Label, Host: r.Host,
		Started: timeText(r.Started), Ended: timeText(r.Ended), Schedule: r.Schedule, Cause: r.Cause, Reason: r.Reason,
		StartedAgoMs: wire.Millis(r.StartedAgo), EndedAgoMs: wire.Millis(r.EndedAgo), ForgetInMs: wire.MillisUp(r.ForgetIn),
		Previous: runMessage(r.Previous),
	}
	if r.Exit != nil {
		out.ExitCode = new(int32(r.Exit.Code))
		out.Signal = r.Exit.Signal
	}
	return out
}

func timeText(t time.Time) string {
	if t.IsZero() {
		return ""
	}
	return t.Format(time.RFC3339)
}

func unixMillis(t time.Time) int64 {
	if t.IsZero() {
		return 0
	}
	return t.UnixMilli()
}
