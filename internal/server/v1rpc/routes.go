// Package v1rpc serves the holdfast.v1 API as Connect, gRPC and server-sent events.
// It only translates between messages and the calls of package service.
package v1rpc

import (
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"path"
	"runtime/debug"
	"strconv"
	"strings"
	"sync"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	"holdfast/internal/driver"
	"holdfast/internal/server/auth"
	"holdfast/internal/server/service"
	"holdfast/internal/server/transport"
	"holdfast/internal/wire"
	pb "holdfast/internal/wire/holdfastv1"
	rpc "holdfast/internal/wire/holdfastv1/holdfastv1connect"
	"holdfast/internal/wire/sessionconn"
)

// routes lists every RPC. A peer accepts only those that are marked forwardable.
func routes() []route {
	return []route{
		unary(rpc.LockServiceOpenSessionProcedure, forwardable, openSession),
		unary(rpc.LockServiceKeepAliveProcedure, forwardable, keepAlive),
		unary(rpc.LockServiceEndSessionProcedure, forwardable, endSession),
		unary(rpc.LockServiceAcquireProcedure, forwardable, acquire),
		unary(rpc.LockServiceCancelProcedure, forwardable, cancelAcquire),
		unary(rpc.LockServiceReleaseProcedure, forwardable, release),
		unary(rpc.LockServicePutProcedure, forwardable, putValue),
		unary(rpc.LockServiceDeleteProcedure, forwardable, deleteValue),
		unary(rpc.LockServiceSignTokenProcedure, forwardable, signToken),
		unary(rpc.LockServiceCheckTokenProcedure, forwardable, checkToken),
		unary(rpc.LockServiceGetLockProcedure, forwardable, getLock),
		unary(rpc.LockServiceListLocksProcedure, forwardable, listLocks),
		unary(rpc.LockServiceListSessionsProcedure, forwardable, listSessions),
		serverStream(rpc.LockServiceWatchProcedure, watch),
		unary(rpc.LockServicePollProcedure, local, poll),
		unary(rpc.LockServiceListAuditProcedure, local, listAudit),
		unary(rpc.LockServiceRevokeGrantProcedure, local, revokeGrant),
		unary(rpc.LockServiceExpelSessionProcedure, local, expelSession),
		unary(rpc.LockServiceReportRefusalsProcedure, local, reportRefusals),
		unary(rpc.LockServiceListRefusalsProcedure, forwardable, listRefusals),
		unary(rpc.LockServiceRecordMoveProcedure, local, recordMove),
		unary(rpc.LockServiceClusterStatusProcedure, forwardable, clusterStatus), // for SurveyMembers
		unary(rpc.LockServiceAddMemberProcedure, local, addMember),
		unary(rpc.LockServiceRemoveMemberProcedure, local, removeMember),
		unary(rpc.LockServiceTransferLeadershipProcedure, local, transferLeadership),
		serverStream(rpc.LockServiceBackupProcedure, streamBackup),
		unary(rpc.LockServiceGetStatusProcedure, local, getStatus),
		{rpc.LockServiceSessionProcedure, forwardable, connect.NewBidiStreamHandler(rpc.LockServiceSessionProcedure, session, handlerOptions)},
		unary(rpc.PeriodServiceReopenLockProcedure, local, reopenLock),
		unary(rpc.PeriodServiceRefundPeriodProcedure, forwardable, refundPeriod),
		unary(rpc.JobServiceClearRunProcedure, local, clearRun),
		unary(rpc.JobServiceExtendSessionProcedure, forwardable, extendSession),
		unary(rpc.JobServiceMarkOverdueProcedure, forwardable, markOverdue),
		unary(rpc.ScheduleServiceSetJobProcedure, forwardable, setJob),       // not for operators
		unary(rpc.ScheduleServiceRetireJobProcedure, forwardable, retireJob), // not for operators
		unary(rpc.ScheduleServiceDismissFailuresProcedure, local, dismissFailures),
		unary(rpc.ScheduleServiceClearRunsProcedure, local, clearRuns),
		unary(rpc.ScheduleServiceListJobsProcedure, forwardable, listJobs),
		unary(rpc.ScheduleServiceReportStartFailureProcedure, forwardable, reportStartFailure),
		unary(rpc.RunServiceConfirmRunProcedure, forwardable, confirmRun),
		unary(rpc.RunServiceEnsureJobProcedure, forwardable, ensureJob), // not for operators
		unary(rpc.KeyServiceKeyTokenProcedure, forwardable, keyToken),
		unary(rpc.DiagnosticsServiceDiagnoseProcedure, forwardable, diagnose),
		unary(rpc.DiagnosticsServiceInspectLockProcedure, forwardable, inspectLock),
		unary(rpc.InventoryServiceListIdentitiesProcedure, forwardable, listIdentities),
		unary(rpc.InventoryServiceListLeasesProcedure, forwardable, listLeases),
		unary(rpc.InventoryServiceListKeyLocksProcedure, forwardable, listKeyLocks),
		unary(rpc.InventoryServiceSurveyMembersProcedure, local, surveyMembers),
		unary(rpc.AccessServiceWhoAmIProcedure, local, whoAmI),
		unary(rpc.AccessServiceCanProcedure, local, can),
		unary(rpc.AccessServiceGetPolicyProcedure, local, getPolicy),
		unary(rpc.AccessServiceApplyPolicyProcedure, local, applyPolicy),
	}
}

const forwardable, local = true, false

// waitBeforeEviction is how long an acquire is safe from eviction, in case it need not wait.
const waitBeforeEviction = 100 * time.Millisecond

type route struct {
	procedure   string
	forwardable bool
	handler     http.Handler
}

var handlerOptions = connect.WithHandlerOptions(wire.Limits(), wire.BoundedGzip(), codecs(), connect.WithCompressMinBytes(1024),
	connect.WithRecover(func(ctx context.Context, spec connect.Spec, _ http.Header, what any) error {
		c := callOf(ctx)
		c.api.Logger.Error("a call panicked", "call", spec.Procedure, "panic", fmt.Sprint(what), "stack", string(debug.Stack()))
		return c.finish(spec.Procedure, &driver.Error{Kind: driver.Internal, Outcome: driver.Unknown, Msg: "the server failed on this call; see its log"}, 0)
	}))

// API serves the protocol. Its handlers must run in a server of a [transport.Tracker].
type API struct {
	Service *service.Service
	Auth    *auth.Authenticator
	Peers   *Peers // nil without a peer port
	Logger  *slog.Logger

	upgrades sync.Map // unused ticket → *upgradableConn
}

// Register adds the routes of the client port to mux.
func (a *API) Register(mux *http.ServeMux) {
	methods := map[string][]string{}
	for _, r := range routes() {
		mux.Handle(r.procedure, explainMisuse(r, a.withCall(a.clientCaller, r.handler)))
		prefix, method := path.Split(r.procedure)
		methods[prefix] = append(methods[prefix], method)
	}
	for prefix, names := range methods {
		mux.HandleFunc(prefix, func(w http.ResponseWriter, r *http.Request) {
			writeError(w, r, service.Refuse(driver.Unsupported, "no method %q: want POST %s and one of %s", service.Clip(strings.TrimPrefix(r.URL.Path, prefix)), prefix, strings.Join(names, ", ")))
		})
	}
	mux.HandleFunc("GET "+sessionconn.Path, a.serveUpgrade)
	mux.Handle("GET "+sessionconn.LinesPath, a.withCall(a.clientCaller, http.HandlerFunc(serveFrames)))
	mux.Handle("GET /v1/watch", a.withCall(a.clientCaller, http.HandlerFunc(serveEvents)))
}

// call is a call of the service, and the HTTP request that carries it.
type call struct {
	*service.Call
	api     *API
	request *transport.Request
}

type callKey struct{}

func callOf(ctx context.Context) *call { return ctx.Value(callKey{}).(*call) }

func (a *API) withCall(identify func(*http.Request) auth.Caller, next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if err := a.Service.CheckIncarnation(r.Header.Get(wire.IncarnationHeader)); err != nil {
			writeError(w, r, err)
			return
		}
		request := transport.RequestOf(r.Context())
		c := &call{a.Service.Begin(identify(r), request.Abort), a, request}
		defer c.End()
		defer a.Auth.Track(c.Caller())()
		request.BeforeWrite = c.Encoded
		next.ServeHTTP(w, r.WithContext(context.WithValue(r.Context(), callKey{}, c)))
	})
}

// finish counts the call, and returns its error in the form of the protocol.
func (c *call) finish(procedure string, err error, took time.Duration) error {
	if err == nil {
		c.Observe(path.Base(procedure), nil, took)
		return nil
	}
	c.ObserveRefusal(path.Base(procedure), err)
	e := classify(c.sendError(err))
	c.Observe(path.Base(procedure), e, took)
	return wire.Error(e)
}

// sendError replaces an error that was caused by disconnecting a slow client.
func (c *call) sendError(err error) error {
	if err != nil && c.request.Aborted() {
		return errSlowClient
	}
	return err
}

// unary returns the route of a unary RPC. fn's response is ignored if it fails.
func unary[Req, Res any](procedure string, forward bool, fn func(context.Context, *call, *Req) (*Res, error)) route {
	return route{procedure, forward, connect.NewUnaryHandler(procedure, func(ctx context.Context, req *connect.Request[Req]) (*connect.Response[Res], error) {
		c, began := callOf(ctx), time.Now()
		if c.request.Received(); procedure != rpc.LockServiceKeepAliveProcedure {
			c.request.Submitted()
		}
		if m, ok := any(req.Msg).(*pb.AcquireRequest); ok && (m.WaitForever || m.WaitMs > 0) {
			// At the connection limit, waiters make room for holders. They keep their places.
			c.request.Passive(func() bool { return time.Since(began) > waitBeforeEviction })
		}
		var res *Res
		err := c.Admit(ctx, path.Base(procedure))
		if err == nil {
			err = c.awaitLeader(ctx, procedure, req.Header())
		}
		if err == nil {
			res, err = fn(ctx, c, req.Msg)
		}
		if err != nil && forward {
			err = c.Forward(ctx, err, func(ctx context.Context, leader uint64) (size int, err error) {
				res, err = callPeer[Res](ctx, c.api.Peers, leader, procedure, req.Msg, callerHeaders(c.Caller()))
				return proto.Size(any(res).(proto.Message)), err
			})
		}
		if err := c.finish(procedure, err, time.Since(began)); err != nil {
			return nil, err
		}
		if m, ok := any(res).(*pb.KeepAliveResponse); ok {
			c.request.Renewed(wire.FromMillis(m.TtlMs))
		}
		return connect.NewResponse(res), nil
	}, handlerOptions)}
}

// awaitLeader delays the unary calls with which a client looks for a leader (C7).
func (c *call) awaitLeader(ctx context.Context, procedure string, header http.Header) error {
	switch procedure {
	case rpc.LockServiceOpenSessionProcedure, rpc.LockServiceKeepAliveProcedure:
		if c.AwaitElection(ctx) {
			c.request.Pace()
		}
	case rpc.LockServiceGetStatusProcedure:
		if text := header.Get(wire.AwaitLeaderHeader); text != "" {
			term, err := strconv.ParseUint(text, 10, 64)
			if err != nil {
				return service.Invalid("the header %s is %q: want the number of a term", wire.AwaitLeaderHeader, service.Clip(text))
			}
			c.request.Passive(nil)
			c.AwaitLeader(ctx, term)
			c.request.Pace()
		}
	}
	return nil
}

func serverStream[Req, Res any](procedure string, fn func(context.Context, *call, *Req, func(*Res) error) error) route {
	return route{procedure, local, connect.NewServerStreamHandler(procedure, func(ctx context.Context, req *connect.Request[Req], out *connect.ServerStream[Res]) error {
		c := callOf(ctx)
		c.request.Received()
		c.request.Submitted()
		if err := c.Admit(ctx, path.Base(procedure)); err != nil {
			return c.finish(procedure, err, 0)
		}
		return c.finish(procedure, fn(ctx, c, req.Msg, func(m *Res) error { return c.sendError(out.Send(m)) }), 0)
	}, handlerOptions)}
}
