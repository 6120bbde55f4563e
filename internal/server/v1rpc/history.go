package v1rpc

import (
	"holdfast/internal/server/history"
	"holdfast/internal/server/service"
	"holdfast/internal/state/core"
	"holdfast/internal/state/ending"
	"holdfast/internal/wire"
	pb "holdfast/internal/wire/holdfastv1"
)

func pastMessage(now service.Moment, p history.Past) *pb.LockPast {
	out := &pb.LockPast{
		LossesFromUnixMs:     p.CompleteFrom[ending.Losses],
		FailedRunsFromUnixMs: p.CompleteFrom[ending.FailedRuns],
		LongHoldsFromUnixMs:  p.CompleteFrom[ending.LongHolds],
		Omissions:            p.Omissions,
	}
	for _, r := range p.Records {
		out.Ended = append(out.Ended, recordMessage(now, r))
	}
	return out
}

func recordMessage(now service.Moment, r *ending.Record) *pb.EndedGrant {
	event := eventMessage(now, &core.Event{
		Kind: core.EventReleased, Revision: core.Revision(r.Revision), Clock: core.Clock(r.Clock), UnixMilli: r.UnixMilli,
		Lock: r.Lock, Session: core.SessionID(r.Session), Label: r.Label, Host: r.Host,
		Grant: r.Grant, Token: r.Generation, Slot: r.Slot, Shared: r.Shared, OnceFor: r.Key, Failed: r.Failed, By: r.By,
	})
	event.Cause = string(r.Cause)
	ago := now.Ago(core.Clock(r.Clock), r.UnixMilli)
	out := &pb.EndedGrant{
		Event: event, AgoMs: wire.Millis(ago), HeldMs: new(wire.Millis(r.Held)), SilentMs: wire.Millis(r.Silent),
		Revoked: r.Revoked != "", RevokeCause: string(r.Revoked), StoppingMs: wire.Millis(r.Stopping),
		NotStarted: r.NotStarted, Reason: r.Reason, Signal: r.Signal,
		GrantedUnixMs: r.GrantedUnixMilli, FreedBy: r.FreedBy,
	}
	if r.HasExit {
		out.ExitCode = new(r.ExitCode)
	}
	return out
}
