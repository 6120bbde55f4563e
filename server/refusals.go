package server

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"slices"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/types/known/emptypb"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"holdfast/driver"
	"holdfast/fence"
	"holdfast/server/core"
	"holdfast/wire"
	"holdfast/wire/holdfastv1"
)

// defaultRefusals is how many refused tokens are shown if none are asked for.
const defaultRefusals = 100

// ReportRefusals implements the service. What gates report is in the log, so
// that every member and every watcher has it. The member that is asked says from
// where it comes, and how much of it is taken from there.
func (s *service) ReportRefusals(ctx context.Context, req *connect.Request[holdfastv1.ReportRefusalsRequest]) (*connect.Response[holdfastv1.ReportRefusalsResponse], error) {
	reports := req.Msg.GetReports()
	if n := len(reports); n == 0 || n > wire.MaxRefusalReports {
		return nil, invalid("%d reports: want 1 … %d", n, wire.MaxRefusalReports)
	}
	now := time.Now()
	all := make([]core.Command, len(reports))
	for i, r := range reports {
		c, err := refusedToken(r, now)
		if err != nil {
			return nil, invalid("reports[%d]: %v", i, err)
		}
		c.Peer = hostOf(req.Peer())
		all[i] = c
	}
	if err := s.takeRefusals(ctx, hostOf(req.Peer()), all); err != nil {
		return nil, err
	}
	return answer(&holdfastv1.ReportRefusalsResponse{})
}

// ReportRefusal implements the service for gates of older releases.
func (s *service) ReportRefusal(ctx context.Context, req *connect.Request[holdfastv1.ReportRefusalRequest]) (*connect.Response[holdfastv1.ReportRefusalResponse], error) {
	m := req.Msg
	if m.GetGate() == "" || m.GetOffered() == "" && m.GetSeen() == "" {
		return nil, invalid("a report needs gate and a token: offered, seen or both")
	}
	c, err := refusedToken(&holdfastv1.RefusalReport{
		Id: uint64(s.node.NewSessionID()), Token: &holdfastv1.RefusedToken{Gate: m.GetGate(), Kind: kindUnsaid, Offered: m.GetOffered(), Seen: m.GetSeen(), Count: 1},
	}, time.Now())
	if err != nil {
		return nil, err
	}
	c.Peer, c.Lock = hostOf(req.Peer()), c.Seen.Lock
	if err := s.takeRefusals(ctx, c.Peer, []core.Command{c}); err != nil {
		return nil, err
	}
	return answer(&holdfastv1.ReportRefusalResponse{})
}

// kindUnsaid is the kind of a refusal whose gate has not said it.
const kindUnsaid = "refused"

// refusedToken checks a report.
func refusedToken(r *holdfastv1.RefusalReport, now time.Time) (core.TokenRefused, error) {
	t := r.GetToken()
	out := core.RefusedToken{
		ID: r.GetId(), Lock: t.GetLock(), Gate: t.GetGate(), Use: t.GetUse(), Kind: t.GetKind(), Place: t.GetPlace(), From: t.GetFrom(), Count: t.GetCount(),
		First: ago(now, r.GetFirstMsAgo()), Last: ago(now, r.GetLastMsAgo()),
	}
	switch {
	case out.ID == 0:
		return core.TokenRefused{}, invalid("id is 0: want a number drawn at random for each different refusal")
	case out.Kind == "":
		return core.TokenRefused{}, invalid("token.kind is missing: want that of the refusal, such as stale")
	case out.Count == 0:
		return core.TokenRefused{}, invalid("token.count is 0: want how often the token was refused until now")
	}
	if out.Lock != "" {
		if err := checkLock(out.Lock); err != nil {
			return core.TokenRefused{}, err
		}
	}
	for field, text := range map[string]string{"gate": out.Gate, "use": out.Use, "kind": out.Kind, "place": out.Place, "from": out.From} {
		if err := checkText(field, text); err != nil {
			return core.TokenRefused{}, err
		}
	}
	var err error
	if out.Offered, err = gateToken("offered", t.GetOffered()); err == nil {
		out.Seen, err = gateToken("seen", t.GetSeen())
	}
	return core.TokenRefused{RefusedToken: out}, err
}

// ago is a time of day, as the log has it.
func ago(now time.Time, ms uint64) string {
	return now.Add(-min(wire.FromMillis(ms), core.MaxPeriod)).UTC().Format(time.RFC3339)
}

func gateToken(field, text string) (core.GateToken, error) {
	if text == "" {
		return core.GateToken{}, nil
	}
	t, err := fence.ParseToken(text)
	if err != nil {
		return core.GateToken{}, invalid("%s: %v", field, err)
	}
	mode := uint8(t.Mode)
	if t.Expired {
		mode |= expiredMode
	}
	return core.GateToken{Domain: t.Domain, Incarnation: uint64(t.Incarnation), Lock: t.Lock, Slot: t.Slot, Mode: mode, Number: t.Number}, nil
}

// expiredMode marks the mode of a token that was offered in a signed form whose
// time was over.
const expiredMode = 1 << 7

func gateTokenText(t core.GateToken) string {
	if t == (core.GateToken{}) {
		return ""
	}
	return fence.Token{
		Domain: t.Domain, Incarnation: fence.Incarnation(t.Incarnation), Lock: t.Lock, Slot: t.Slot,
		Mode: fence.Mode(t.Mode &^ expiredMode), Number: t.Number, Expired: t.Mode&expiredMode != 0,
	}.String()
}

// hostOf is the address of who calls, without the port.
func hostOf(peer connect.Peer) string {
	host, _, err := net.SplitHostPort(peer.Addr)
	if err != nil {
		host = peer.Addr
	}
	return wire.PlainText(host)
}

// takeRefusals puts refused tokens into the log, here or by the member that leads.
func (s *service) takeRefusals(ctx context.Context, from string, all []core.Command) error {
	if !s.reports.take(from, len(all), time.Now()) {
		return &driver.Error{Kind: driver.Overloaded, Outcome: driver.No, Msg: fmt.Sprintf("too many refused tokens are reported from %s: count those that are alike together, and report again in some seconds", from)}
	}
	if s.node.Status().Version < core.VersionOf(all[0]) {
		// Until every member runs a release that knows them, this node's own log and
		// metrics have to do.
		for _, c := range all {
			r := c.(core.TokenRefused).RefusedToken
			r.New = r.Count
			s.refused(&r)
		}
		return nil
	}
	err := s.keepRefusals(ctx, all)
	if leader := leaderOf(err); leader != 0 && s.members != nil {
		return s.passRefusals(ctx, leader, all)
	}
	return err
}

// keepRefusals puts refused tokens into the log, if this member leads.
func (s *service) keepRefusals(ctx context.Context, all []core.Command) error {
	answers := make(chan Answer, len(all))
	for _, c := range all {
		s.node.Submit(c, func(a Answer) { answers <- a })
	}
	var failed error
	for range all {
		select {
		case a := <-answers:
			if a.Err == nil && a.Result.Status == core.Refused {
				a.Err = s.at().refused(a.Result.Refusal)
			}
			if failed == nil {
				failed = a.Err
			}
		case <-ctx.Done():
			return fmt.Errorf("%w: no answer in time: %w", ErrUnknownOutcome, context.Cause(ctx))
		}
	}
	return failed
}

// refusalsProcedure is the call by which a member lets the one that leads put refused
// tokens into the log. It carries them as they stand there, and is taken by the
// lines between members only.
const refusalsProcedure = "/holdfast.member.v1.Refusals/Report"

func (s *service) passRefusals(ctx context.Context, leader uint64, all []core.Command) error {
	entry, err := core.EncodeEntry(core.Header{}, all)
	if err != nil {
		return err
	}
	client := connect.NewClient[wrapperspb.BytesValue, emptypb.Empty](s.members, relayURL(leader, refusalsProcedure), wire.Limits())
	if _, err = client.CallUnary(ctx, connect.NewRequest(wrapperspb.Bytes(entry))); err == nil {
		return nil
	}
	if _, undialled := errors.AsType[*undialledError](err); undialled {
		return &driver.Error{Kind: driver.Unavailable, Outcome: driver.No, Msg: "the leader is not reached", Err: err}
	}
	return wire.FromError(err)
}

// refusalsTaker takes refused tokens from other members, which have checked them.
func (s *service) refusalsTaker() http.Handler {
	return connect.NewUnaryHandler(refusalsProcedure, func(ctx context.Context, req *connect.Request[wrapperspb.BytesValue]) (*connect.Response[emptypb.Empty], error) {
		callOf(ctx).decoded()
		e, err := core.DecodeEntry(0, 0, req.Msg.GetValue())
		if err == nil && slices.ContainsFunc(e.Commands, func(c core.Command) bool { _, ok := c.(core.TokenRefused); return !ok }) {
			err = invalid("a member passes on refused tokens here, and nothing else")
		}
		if err == nil {
			err = s.keepRefusals(ctx, e.Commands)
		}
		if err != nil {
			return nil, onWire(err)
		}
		return answer(&emptypb.Empty{})
	}, wire.Limits())
}

// refusalKinds are those that have a counter of their own; who reports must not be
// able to make others.
var refusalKinds = []string{
	string(fence.KindMalformed), string(fence.KindDomain), string(fence.KindLock), string(fence.KindSlot), string(fence.KindStale), string(fence.KindFork),
	string(fence.KindShared), string(fence.KindRevocation), string(fence.KindExpired), string(fence.KindUntrusted), string(fence.KindMove), string(fence.KindRecord),
	wire.KindUnreported,
}

// refused counts and logs a refused token that the log has told of.
func (s *service) refused(r *core.RefusedToken) {
	kind := r.Kind
	if !slices.Contains(refusalKinds, kind) {
		kind = "other"
	}
	s.metrics.refusals.WithLabelValues(kind).Add(float64(r.New))
	args := []any{
		"lock", r.Lock, "gate", r.Gate, "use", r.Use, "kind", r.Kind, "offered", gateTokenText(r.Offered), "seen", gateTokenText(r.Seen),
		"place", r.Place, "from", r.From, "peer", r.Peer, "count", r.Count,
	}
	switch {
	case r.Ahead:
		s.metrics.ahead.Add(float64(r.New))
		s.log.Error("ALARM: a gate saw a token that this service never minted: the domain was forked, or this service lost its newest state", args...)
	case r.Kind == wire.KindUnreported:
		s.log.Warn("a gate could not report each refused token", args...)
	default:
		s.log.Warn("a gate refused a token", args...)
	}
}

// ListRefusals implements the service.
func (s *service) ListRefusals(ctx context.Context, req *connect.Request[holdfastv1.ListRefusalsRequest]) (*connect.Response[holdfastv1.ListRefusalsResponse], error) {
	limit := int(req.Msg.GetLimit())
	switch {
	case limit == 0:
		limit = defaultRefusals
	case limit > core.RefusedKept:
		return nil, invalid("limit is %d: want 1 … %d, or 0 for the default %d", limit, core.RefusedKept, defaultRefusals)
	}
	out := &holdfastv1.ListRefusalsResponse{}
	var records []core.RefusedRecord
	err := s.node.View(ctx, req.Msg.GetAllowStale(), func(r Reading) {
		out.Read, records = readInfo(r), r.State.Refused(limit)
	})
	if err != nil {
		return nil, nothingDone(err)
	}
	for i := range records {
		r := &records[i]
		out.Records = append(out.Records, &holdfastv1.RefusalRecord{
			Revision: uint64(r.Revision), ClockMs: uint64(time.Duration(r.Clock).Milliseconds()), Token: refusedMessage(&r.RefusedToken),
		})
	}
	return answer(out)
}

// refusedMessage is a refused token as people get it: without its ID, by which
// another could speak for who reported it.
func refusedMessage(r *core.RefusedToken) *holdfastv1.RefusedToken {
	return &holdfastv1.RefusedToken{
		Lock: r.Lock, Gate: r.Gate, Use: r.Use, Kind: r.Kind, Offered: gateTokenText(r.Offered), Seen: gateTokenText(r.Seen), Place: r.Place, From: r.From,
		Count: r.Count, New: r.New, First: r.First, Last: r.Last, Peer: r.Peer, Ahead: r.Ahead,
	}
}
