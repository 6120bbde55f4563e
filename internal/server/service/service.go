// Package service is the lock service's API, independent of any protocol. It owns
// validation, admission, authorization, the audit, and the decision to forward a
// call to the leader.
//
// A protocol adapter identifies the caller, starts a [Call] with [Service.Begin],
// passes [Call.Admit], calls one method and encodes the result. It never sees the node or
// the state. [Classify] gives any error of this package a kind and an outcome.
package service

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"holdfast/fence"
	"holdfast/internal/server/auth"
	"holdfast/internal/server/node"
	"holdfast/internal/server/signing"
	"holdfast/internal/state/core"
	"holdfast/internal/state/nodeloop"
)

// Config holds the dependencies of a [Service].
type Config struct {
	Node    *node.Node
	Logger  *slog.Logger
	Version string // of the binary
	Auth    *auth.Authenticator
	Keys    *signing.Keys
	Peers   Peers // nil if the node has no peer port
	// Forward allows client calls to be forwarded to the leader.
	Forward bool
	// OpenPeers is set if other machines can use the peer port without authenticating.
	OpenPeers bool
	// Exposed is set if other machines can connect as clients, but are served only under a policy.
	Exposed bool
	// EtcdURL is where clients reach this member's etcd port; empty if it has none.
	EtcdURL string
	// Certificates, if set, returns the expiry of the TLS files in use.
	Certificates func() []Certificate
	// AuditBegun, if set, is called after a "begun" record is committed; for tests.
	AuditBegun func(call string)
}

// Service serves the calls of one member. It is safe for concurrent use.
type Service struct {
	cfg           Config
	node          *node.Node
	log           *slog.Logger
	metrics       *metrics
	attachments   attachments
	handoverBegan atomic.Pointer[time.Time] // see HandOver
	successorBusy atomic.Bool
	relayQueue    relayQueue
	pools         pools
	keys          keyService
	backups       atomic.Int32
	watchers      atomic.Int32
	denials       denials
	reports       reportLimiter
	jobs          jobChanges
	rotation      rotation
	logins        *auth.Logins
	usage         sync.Map // policy.ID → *usage
	// stopping ends long waits at shutdown. Short calls run to completion.
	stopping context.Context
	stop     context.CancelFunc
}

// New returns a service, which follows the node's events until the node stops.
func New(cfg Config) *Service {
	s := &Service{cfg: cfg, node: cfg.Node, log: cfg.Logger, pools: newPools(), logins: auth.NewLogins()}
	s.attachments.streams, s.attachments.sessions = map[*Stream]struct{}{}, map[core.SessionID]attachment{}
	s.stopping, s.stop = context.WithCancel(context.Background())
	s.metrics = newMetrics(s)
	s.node.OnLeader(s.leaderChanged)
	s.node.OnMembers(s.membersChanged)
	s.startKeys()
	go s.followOperatorTokens()
	go s.closeLapsedStreams()
	s.node.OnEvents(s.observeEvents)
	return s
}

// Stop ends streams, watches and waiting calls.
func (s *Service) Stop() { s.stop() }

// Ready reports whether this member can serve, and the reason if it cannot.
func (s *Service) Ready() (bool, string) {
	if s.stopping.Err() != nil || s.handingOver() {
		return false, "the server is stopping"
	}
	ready, reason := s.node.Ready()
	if denial := s.DeniesNetwork(); ready && denial != "" {
		return false, denial
	}
	return ready, reason
}

// Version returns the version of the binary.
func (s *Service) Version() string { return s.cfg.Version }

// Call is one request or stream of one caller. It is not safe for concurrent use.
type Call struct {
	s      *Service
	caller auth.Caller
	local  bool // must not be forwarded
	read   admission

	resolved atomic.Pointer[access]
	renewing atomic.Bool // has renewed an etcd lease
	metered  bool        // counted against the request rate
	queueing bool        // waits for an etcd lock, which uses no watch quota

	needsLeader bool // an etcd stream whose client requires a leader

	answeredByLeader bool // which has then counted a refusal
}

// Begin starts a call. The service calls abort to disconnect a client that does not
// read its response. The adapter must call [Call.Encoded] and [Call.End].
func (s *Service) Begin(caller auth.Caller, abort func()) *Call {
	return &Call{s: s, caller: caller, local: caller.Forwarded || !s.cfg.Forward, read: admission{abort: abort}}
}

// Caller returns the identity of the client.
func (c *Call) Caller() auth.Caller { return c.caller }

// untilStop returns a context that also ends when the server stops.
func (s *Service) untilStop(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(ctx)
	stop := context.AfterFunc(s.stopping, func() { cancel(nodeloop.ErrStopped) })
	return ctx, func() { stop(); cancel(nil) }
}

// do proposes a command and waits for its result. A refusal is an error.
func (s *Service) do(ctx context.Context, cmd core.Command) (core.Result, error) {
	res, err := s.node.Do(ctx, cmd)
	return res, s.resultError(res, err)
}

// await starts an asynchronous operation and waits for its one callback.
func await[T any](ctx context.Context, start func(done func(T, error))) (T, error) {
	var value, zero T
	result := make(chan error, 1)
	start(func(v T, err error) { value = v; result <- err })
	select {
	case err := <-result:
		return value, err
	case <-ctx.Done():
		return zero, context.Cause(ctx)
	}
}

// Moment is a point in the service's history. It turns the clock values and grant
// numbers of package core into durations and tokens.
type Moment struct {
	Clock       core.Clock
	Calendar    *core.Calendar
	Domain      fence.Domain
	Incarnation uint64
	Epoch       uint16
}

func (s *Service) now() Moment {
	st := s.node.Status()
	return Moment{st.Clock, st.Calendar, st.Domain, st.Incarnation, st.Epoch}
}

// Ago returns the time since an event with a clock value and a time of day, which may be 0.
// Every age that people see comes from here, so that two figures for one event agree.
func (m Moment) Ago(c core.Clock, unixMilli int64) time.Duration {
	return core.Elapsed(time.Duration(max(m.Clock-c, 0)), unixMilli, time.Now().UnixMilli())
}

// Since is [Moment.Ago] for an event that has no time of day of its own.
func (m Moment) Since(c core.Clock) time.Duration { return m.Ago(c, m.Calendar.UnixMilliAt(c)) }

// Held returns the age of a grant.
func (m Moment) Held(g *core.Grant) time.Duration {
	return m.Ago(g.Since, m.Calendar.GrantedUnixMilli(g))
}

// Until returns the time until c, or 0 if c has passed.
func (m Moment) Until(c core.Clock) time.Duration { return time.Duration(max(c-m.Clock, 0)) }

// Token returns the fencing token of a grant.
func (m Moment) Token(g *core.Grant) fence.Token {
	t := fence.Token{Domain: m.Domain, Incarnation: fence.Incarnation(g.Incarnation), Lock: g.Lock, Slot: g.Slot, Mode: fence.Exclusive, Number: g.Generation}
	if g.Shared {
		t.Mode = fence.Shared
	}
	return t
}
