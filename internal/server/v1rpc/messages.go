package v1rpc

import (
	"time"

	"holdfast/fence"
	"holdfast/internal/server/service"
	"holdfast/internal/state/core"
	"holdfast/internal/wire"
	pb "holdfast/internal/wire/holdfastv1"
)

var revokeCauses = map[core.RevokeCause]string{core.ByOperator: "operator", core.ByMaxHold: "max-hold"}

// messages converts each item.
func messages[C, T, M any](with C, items []T, convert func(C, *T) M) []M {
	out := make([]M, len(items))
	for i := range items {
		out[i] = convert(with, &items[i])
	}
	return out
}

func clockMillis(c core.Clock) uint64 { return wire.Millis(time.Duration(c)) }

func readInfo(r service.ReadInfo) *pb.ReadInfo {
	return &pb.ReadInfo{Stale: r.Stale, Index: r.Index, AgeMs: wire.Millis(r.Age), Revision: uint64(r.Revision)}
}

func lastHeard(r service.ReadInfo, id core.SessionID) *uint64 {
	if ago, ok := r.Heard(id); ok {
		return new(wire.Millis(ago))
	}
	return nil
}

// keepAliveResponse lists every revoked grant. Beyond maxChunk bytes it leaves the
// names out, so that it always fits into a message.
func keepAliveResponse(l service.Lease) *pb.KeepAliveResponse {
	out, text := &pb.KeepAliveResponse{TtlMs: wire.Millis(l.TTL), Contended: l.Contended}, 0
	for _, r := range l.Revoked {
		v := &pb.Revocation{Grant: r.Grant, Cause: revokeCauses[r.Cause], Gone: r.Gone}
		if text += len(r.Lock) + len(r.By); text <= maxChunk {
			v.Lock, v.By = r.Lock, r.By
		}
		out.Revoked = append(out.Revoked, v)
	}
	return out
}

func lockMessage(r service.ReadInfo, l *core.LockView) *pb.Lock {
	out := &pb.Lock{
		Name: l.Name, CreateRevision: uint64(l.Created), ModifyRevision: uint64(l.Modified), Limit: l.Limit, Sealed: l.Sealed, ForgottenEarly: l.ForgottenEarly,
		Value: l.Value, ValueSession: uint64(l.ValueSession), ValueGrant: l.ValueGrant,
		HolderCount: uint32(l.HolderCount), Holders: messages(r, l.Holders, holderMessage), Waiters: uint32(l.Waiters), Queue: messages(r, l.Queue, waiterMessage),
		Closed: l.Closed, ClosedCause: service.CauseNames[l.ClosedCause], OpensInMs: wire.MillisUp(r.Until(l.OpensAt)),
	}
	if by := l.ClosedBy; by.Session != 0 {
		out.ClosedBy = &pb.Closer{SessionId: uint64(by.Session), Label: by.Label, Host: by.Host}
	}
	for _, run := range l.Runs {
		out.Runs = append(out.Runs, runMessage(r.Run(run)))
	}
	if out.RunCount = uint32(l.RunCount); l.LastSuccess != nil {
		out.LastSuccess = runMessage(r.Run(l.LastSuccess))
	}
	return out
}

func waiterMessage(r service.ReadInfo, w *core.WaitView) *pb.Waiter {
	return &pb.Waiter{
		SessionId: uint64(w.Session), Identity: r.Identity(w.Session), Label: w.Label, Host: w.Host,
		Shared: w.Shared, Place: uint32(w.Place), WaitedMs: wire.Millis(r.Since(w.Since)), OnceFor: w.OnceFor,
		Kind: string(w.Kind),
	}
}

func holderMessage(r service.ReadInfo, h *core.HolderView) *pb.Holder {
	return &pb.Holder{
		Grant: h.Number, Token: r.Token(&h.Grant).String(), TokenNumber: h.Generation,
		SessionId: uint64(h.Session), Identity: r.Identity(h.Session), Label: h.Label, Host: h.Host, Slot: h.Slot, Shared: h.Shared,
		HeldMs: wire.Millis(r.Held(&h.Grant)), GrantedUnixMs: r.Calendar.GrantedUnixMilli(&h.Grant),
		Revoked: h.Revoked, RevokeCause: revokeCauses[h.Cause], RevokeBy: h.By,
		Kind: string(h.Kind), Overdue: h.Overdue,
		LastHeardMs: lastHeard(r, h.Session), TtlLeftMs: wire.Millis(r.TTLLeft(h.Session)),
	}
}

func sessionMessage(r service.ReadInfo, v *core.SessionView) *pb.SessionInfo {
	out := &pb.SessionInfo{
		Id: uint64(v.ID), Identity: r.Identity(v.ID), Lease: r.Lease(v.ID), Label: v.Label, Host: v.Host, TtlMs: wire.Millis(v.TTL),
		TtlLeftMs: wire.Millis(r.TTLLeft(v.ID)), LastHeardMs: lastHeard(r, v.ID), Suspected: v.Suspected,
		AgeMs: wire.Millis(r.Since(v.Opened)), Attached: r.Attached(v.ID), HoldsCount: uint32(len(v.Grants)), WaitsCount: uint32(len(v.Waits)),
	}
	for i := range min(len(v.Grants), service.MaxNames) {
		out.Holds = append(out.Holds, v.Grants[i].Lock)
	}
	for i := range min(len(v.Waits), service.MaxNames) {
		out.WaitsFor = append(out.WaitsFor, v.Waits[i].Lock)
	}
	return out
}

func eventMessage(now service.Moment, e *core.Event) *pb.Event {
	out := &pb.Event{
		Revision: uint64(e.Revision), Kind: service.EventNames[e.Kind], Cause: service.CauseNames[e.Cause], Lock: e.Lock, Value: e.Value,
		SessionId: uint64(e.Session), Label: e.Label, Host: e.Host, Grant: e.Grant, TokenNumber: e.Token, Slot: e.Slot, Shared: e.Shared,
		ClockMs: clockMillis(e.Clock), By: e.By, Burnt: e.Burnt, OpensAtMs: wire.MillisUp(time.Duration(e.OpensAt)), OnceFor: e.OnceFor, Failed: e.Failed,
		UnixMs: e.UnixMilli,
	}
	if e.Audit != nil {
		out.Audit = auditMessage(e.Audit)
	}
	if e.Refused != nil {
		out.Refused = refusedMessage(e.Refused)
	}
	// A token's text needs its incarnation, which is known for the current epoch only.
	if e.Token != 0 && e.Token>>fence.EpochShift == uint64(now.Epoch) {
		out.Token = now.Token(&core.Grant{Generation: e.Token, Incarnation: now.Incarnation, Lock: e.Lock, Slot: e.Slot, Shared: e.Shared}).String()
	}
	return out
}

func memberMessages(v service.Cluster) []*pb.Member {
	var out []*pb.Member
	for _, m := range v.Members {
		msg := &pb.Member{
			Id: m.ID, Name: m.Name, ClientAddress: m.ClientAddr, PeerAddress: m.PeerAddr, Learner: m.Learner, Supports: m.Supports,
		}
		if p := m.Progress; p != nil {
			msg.Known, msg.Reached, msg.MatchIndex, msg.ReceivesSnapshot = true, p.Active, p.Match, p.Snapshot
		}
		out = append(out, msg)
	}
	return out
}
