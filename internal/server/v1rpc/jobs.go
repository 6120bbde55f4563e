package v1rpc

import (
	"context"
	"time"

	"holdfast/internal/server/service"
	"holdfast/internal/state/core"
	"holdfast/internal/wire"
	pb "holdfast/internal/wire/holdfastv1"
)

func clearRun(ctx context.Context, c *call, m *pb.ClearRunRequest) (*pb.ClearRunResponse, error) {
	revision, run, err := c.ClearRun(ctx, m.Lock, m.Key, m.By)
	if err != nil {
		return nil, err
	}
	return &pb.ClearRunResponse{Revision: uint64(revision), Run: runMessage(run)}, nil
}

func extendSession(ctx context.Context, c *call, m *pb.ExtendSessionRequest) (*pb.ExtendSessionResponse, error) {
	lease, err := c.ExtendSession(ctx, sessionID(m.Session), secretOf(m.Session), wire.FromMillis(m.TtlMs))
	return &pb.ExtendSessionResponse{Alive: keepAliveResponse(lease)}, err
}

func markOverdue(ctx context.Context, c *call, m *pb.MarkOverdueRequest) (*pb.MarkOverdueResponse, error) {
	cmd := core.MarkOverdue{Session: sessionID(m.Session), Grant: m.Grant}
	return &pb.MarkOverdueResponse{}, c.MarkOverdue(ctx, cmd, secretOf(m.Session))
}

func confirmRun(ctx context.Context, c *call, m *pb.ConfirmRunRequest) (*pb.ConfirmRunResponse, error) {
	return &pb.ConfirmRunResponse{}, c.ConfirmRun(ctx, sessionID(m.Session), secretOf(m.Session), m.Token)
}

func runMessage(r service.Run) *pb.Run {
	out := &pb.Run{
		Key: r.Key, Outcome: service.RunNames[r.Outcome], Attempts: r.Attempts, Grant: r.Grant, SessionId: uint64(r.Session), Label: r.Label, Host: r.Host, Schedule: r.Schedule,
		Started: r.StartedAt.Format(time.RFC3339), StartedAgoMs: wire.Millis(r.StartedAgo), EndedAgoMs: wire.Millis(r.EndedAgo), ForgetInMs: wire.MillisUp(r.ForgetIn),
	}
	if !r.EndedAt.IsZero() {
		out.Ended = r.EndedAt.Format(time.RFC3339)
	}
	out.Dismissed = r.Dismissed()
	if r.Exit != nil {
		out.ExitCode, out.Signal = new(r.Exit.Code), r.Exit.Signal
	}
	if r.NotStarted() {
		out.Outcome, out.Reason = wire.RunNotStarted, r.Reason
	}
	if r.Before != nil {
		out.Previous = runMessage(*r.Before)
	}
	out.Cause = service.CauseNames[r.Cause]
	if r.Cause == core.CauseEpoch {
		out.Cause = "restored"
	}
	return out
}
