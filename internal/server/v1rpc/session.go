package v1rpc

import (
	"cmp"
	"context"
	"crypto/rand"

	"holdfast/internal/driver"
	"holdfast/internal/server/service"
	"holdfast/internal/state/core"
	"holdfast/internal/wire"
	pb "holdfast/internal/wire/holdfastv1"
)

func sessionID(ref *pb.SessionRef) core.SessionID { return core.SessionID(ref.GetId()) }

func secretOf(ref *pb.SessionRef) service.Secret {
	switch {
	case ref == nil:
		return service.Secret{Err: service.Invalid(`session is missing: want "session":{"id":…,"secret":…}`)}
	case ref.GetId() == 0:
		return service.Secret{} // the service reports the missing ID
	}
	secret := parseSecret("session.", ref.GetSecret())
	secret.KeepIdentity = ref.GetKeepIdentity()
	return secret
}

func parseSecret(fieldPrefix, text string) service.Secret {
	secret, err := wire.ParseSecret(text)
	if err != nil {
		return service.Secret{Err: service.Invalid("%s%v", fieldPrefix, err)}
	}
	return service.Secret{Hash: secret.Hash()}
}

func requestID(r *pb.RequestID) core.Request { return core.Request{Lane: r.GetLane(), N: r.GetN()} }

// openRequest draws a secret if the client sent none; the response then carries it.
func openRequest(m *pb.OpenSessionRequest) (service.OpenRequest, func(service.Opened) *pb.OpenSessionResponse) {
	drawn := ""
	if m.GetSecret() == "" {
		var secret wire.Secret
		rand.Read(secret[:]) // never fails
		drawn = secret.String()
	}
	r := service.OpenRequest{Secret: parseSecret("", cmp.Or(m.GetSecret(), drawn)), TTL: wire.FromMillis(m.GetTtlMs()), Label: m.GetLabel(), Host: m.GetHost(), Instance: m.GetInstance()}
	return r, func(o service.Opened) *pb.OpenSessionResponse {
		return &pb.OpenSessionResponse{SessionId: uint64(o.ID), TtlMs: wire.Millis(o.TTL), Secret: drawn}
	}
}

func openSession(ctx context.Context, c *call, m *pb.OpenSessionRequest) (*pb.OpenSessionResponse, error) {
	r, response := openRequest(m)
	opened, err := c.OpenSession(ctx, r)
	return response(opened), err
}

func keepAlive(ctx context.Context, c *call, m *pb.KeepAliveRequest) (*pb.KeepAliveResponse, error) {
	lease, err := c.KeepAlive(ctx, sessionID(m.Session), secretOf(m.Session), c.request.Submitted)
	return keepAliveResponse(lease), err
}

func endSession(ctx context.Context, c *call, m *pb.EndSessionRequest) (*pb.EndSessionResponse, error) {
	_, err := c.Free(ctx, core.End{ID: sessionID(m.Session)}, secretOf(m.Session))
	return &pb.EndSessionResponse{}, err
}

func acquireRequest(m *pb.AcquireRequest) service.AcquireRequest {
	return service.AcquireRequest{Wait: wire.FromMillis(m.WaitMs), Forever: m.WaitForever, HasOnceFor: m.OnceFor != nil, Acquire: core.Acquire{
		Session: sessionID(m.Session), Request: requestID(m.Request), Lock: m.Lock, Shared: m.Shared, Limit: m.Limit, Value: m.Value, RetryFailed: m.RetryFailed,
		LockDelay: wire.FromMillis(m.LockDelayMs), OncePer: wire.FromMillis(m.OncePerMs), MaxHold: wire.FromMillis(m.MaxHoldMs),
		OnceFor: m.GetOnceFor(), Remember: wire.FromMillis(m.RememberMs), InElection: m.Candidate,
		Run: core.RunTerms{Confirm: m.ConfirmRun, AwaitOutcome: m.AwaitOutcome, Schedule: m.Schedule},

		AwaitsLimit: m.AwaitsLimit,
	}}
}

func acquireResponse(g service.Grant) *pb.AcquireResponse {
	grant := wire.Grant(g.Number, g.Token, g.MaxHoldLeft)
	grant.OnceFor, grant.Attempt, grant.ForgottenEarly, grant.Unconfirmed = g.OnceFor, g.Attempt, g.ForgottenEarly, g.Unconfirmed
	return &pb.AcquireResponse{Grant: grant, Ended: g.Ended}
}

func acquire(ctx context.Context, c *call, m *pb.AcquireRequest) (*pb.AcquireResponse, error) {
	g, err := c.Acquire(ctx, acquireRequest(m), secretOf(m.Session))
	if err != nil && (m.WaitMs > 0 || m.WaitForever) {
		if e := service.Classify(err); e.Kind == driver.SessionLost {
			e.Msg += " (a waiting Acquire does not renew its session: send KeepAlive during the wait)"
			return nil, e
		}
	}
	return acquireResponse(g), err
}

func cancelCommand(m *pb.CancelRequest) core.Command {
	return core.Cancel{Session: sessionID(m.Session), Request: requestID(m.Request)}
}

func cancelAcquire(ctx context.Context, c *call, m *pb.CancelRequest) (*pb.CancelResponse, error) {
	_, err := c.Free(ctx, cancelCommand(m), secretOf(m.Session))
	return &pb.CancelResponse{}, err
}

func releaseCommand(m *pb.ReleaseRequest) core.Command {
	cmd := core.Release{Session: sessionID(m.Session), Grant: m.Grant, Failed: m.Failed}
	if m.ExitCode != nil || m.Signal != "" {
		cmd.Exit = &core.Exit{Code: m.GetExitCode(), Signal: m.Signal}
	}
	return cmd
}

func release(ctx context.Context, c *call, m *pb.ReleaseRequest) (*pb.ReleaseResponse, error) {
	revoked, err := c.Free(ctx, releaseCommand(m), secretOf(m.Session))
	return &pb.ReleaseResponse{Ended: revoked}, err
}

func valueChange(ref *pb.SessionRef, request *pb.RequestID, lock, token string, ifRevision *uint64) service.ValueChange {
	v := service.ValueChange{Lock: lock, Token: token, IfRevision: ifRevision}
	if ref != nil {
		v.Session, v.Secret = sessionID(ref), new(secretOf(ref))
	}
	if request != nil {
		v.Request = new(requestID(request))
	}
	return v
}

func putValue(ctx context.Context, c *call, m *pb.PutRequest) (*pb.PutResponse, error) {
	lifetime := service.ValueLifetime{Bind: m.Bind, Publish: m.Publish}
	revision, err := c.Put(ctx, valueChange(m.Session, m.Request, m.Lock, m.Token, m.IfRevision), m.Value, lifetime)
	return &pb.PutResponse{Revision: uint64(revision)}, err
}

func deleteValue(ctx context.Context, c *call, m *pb.DeleteRequest) (*pb.DeleteResponse, error) {
	revision, err := c.Delete(ctx, valueChange(m.Session, m.Request, m.Lock, m.Token, m.IfRevision))
	return &pb.DeleteResponse{Revision: uint64(revision)}, err
}

func signToken(ctx context.Context, c *call, m *pb.SignTokenRequest) (*pb.SignTokenResponse, error) {
	signed, err := c.SignToken(ctx, sessionID(m.Session), secretOf(m.Session), m.Token, m.Audience)
	return &pb.SignTokenResponse{Sequencer: signed, ValidForMs: wire.Millis(service.SequencerTTL)}, err
}

func refundPeriod(ctx context.Context, c *call, m *pb.RefundPeriodRequest) (*pb.RefundPeriodResponse, error) {
	return &pb.RefundPeriodResponse{}, c.RefundPeriod(ctx, sessionID(m.Session), secretOf(m.Session), m.Token)
}
