package engineconsole

import (
	"cmp"
	"context"
	"encoding/base64"
	"maps"
	"net/http"
	"slices"
	"strings"

	"connectrpc.com/connect"

	"holdfast/engine/cluster"
	"holdfast/fence"
	"holdfast/internal/driver"
	"holdfast/internal/wire"
	pb "holdfast/internal/wire/holdfastv1"
	rpc "holdfast/internal/wire/holdfastv1/holdfastv1connect"
)

const defaultPageSize, maxPageSize = 100, 1000

var errNoToken = refuse(driver.Denied, "this console needs an operator's token")

func (h *handler) registerCalls(mux *http.ServeMux) {
	handle(mux, h, rpc.AccessServiceWhoAmIProcedure, h.whoAmI)
	handle(mux, h, rpc.AccessServiceCanProcedure, reading(h, h.can))
	handle(mux, h, rpc.DiagnosticsServiceDiagnoseProcedure, reading(h, h.diagnose))
	handle(mux, h, rpc.DiagnosticsServiceInspectLockProcedure, reading(h, h.inspectLock))
	handle(mux, h, rpc.LockServiceListLocksProcedure, reading(h, h.listLocks))
	handle(mux, h, rpc.ScheduleServiceListJobsProcedure, reading(h, h.listJobs))
	handle(mux, h, rpc.LockServiceRevokeGrantProcedure, reading(h, h.revokeGrant))
}

type call[Req, Res any] func(context.Context, *Req) (*Res, error)

func handle[Req, Res any](mux *http.ServeMux, h *handler, procedure string, answer call[Req, Res]) {
	unary := func(ctx context.Context, req *connect.Request[Req]) (*connect.Response[Res], error) {
		message, err := answer(ctx, req.Msg)
		if err != nil {
			return nil, wire.Error(h.db.explain(err))
		}
		res := connect.NewResponse(message)
		res.Header().Set("Date", h.db.now().UTC().Format(http.TimeFormat)) // the page works out ages from it
		return res, nil
	}
	mux.Handle(procedure, connect.NewUnaryHandler(procedure, unary, wire.Limits(), wire.BoundedGzip(), wire.Strict()))
}

// reading admits a call if its caller may read, and the engine is there.
func reading[Req, Res any](h *handler, answer call[Req, Res]) call[Req, Res] {
	return func(ctx context.Context, req *Req) (*Res, error) {
		if !h.mayRead(ctx) {
			return nil, errNoToken
		}
		if _, err := h.db.check(); err != nil {
			return nil, err
		}
		return answer(ctx, req)
	}
}

func (h *handler) whoAmI(ctx context.Context, _ *pb.WhoAmIRequest) (*pb.WhoAmIResponse, error) {
	who := &pb.WhoAmIResponse{Engine: true, Enforced: h.exposure == Network, ReadsLocks: h.mayRead(ctx)}
	if name, err := h.operator(ctx); err == nil && who.ReadsLocks {
		who.Operator = true
		if callerOf(ctx).HasToken() {
			who.Identity = name
		}
	}
	return who, nil
}

// operator returns the caller's name for the history, if the console lets that caller revoke.
func (h *handler) operator(ctx context.Context) (string, error) {
	caller := callerOf(ctx)
	credential, err := h.auth.Operator(caller)
	if err != nil {
		return "", refuse(driver.Denied, err.Error())
	}
	if name, isToken := strings.CutPrefix(credential, "token "); isToken {
		return name, nil
	}
	return cmp.Or(h.auth.LocalUser(caller), credential), nil
}

// revoker is [handler.operator] that also needs the right of the console's role.
func (h *handler) revoker(ctx context.Context) (string, error) {
	s, err := h.db.check()
	if err != nil {
		return "", err
	}
	if !s.MayRevoke {
		return "", refuse(driver.Denied, "the console's database role may only read")
	}
	return h.operator(ctx)
}

func (h *handler) can(ctx context.Context, m *pb.CanRequest) (*pb.CanResponse, error) {
	_, err := h.revoker(ctx)
	return &pb.CanResponse{Allowed: m.Right == "read" || (m.Right == "operate" && err == nil)}, nil
}

func (h *handler) diagnose(context.Context, *pb.DiagnoseRequest) (*pb.DiagnoseResponse, error) {
	activity, survey, err := h.db.overview()
	if err != nil {
		return nil, err
	}
	h.db.noteSuccess()
	return diagnosisMessage(activity, survey), nil
}

func (h *handler) inspectLock(_ context.Context, m *pb.InspectLockRequest) (*pb.InspectLockResponse, error) {
	if err := checkName(m.Lock); err != nil {
		return nil, err
	}
	in, err := h.db.inspection.get(m.Lock)
	if err != nil {
		return nil, err
	}
	return inspectionMessage(in), nil
}

func (h *handler) listLocks(_ context.Context, m *pb.ListLocksRequest) (*pb.ListLocksResponse, error) {
	after, err := base64.RawURLEncoding.Strict().DecodeString(m.PageToken)
	if err != nil || (len(after) > 0 && checkName(string(after)) != nil) {
		return nil, refuse(driver.Invalid, "invalid page_token: want the next_page_token of the previous page")
	}
	if m.Prefix != "" {
		if err := checkName(m.Prefix); err != nil {
			return nil, err
		}
	}
	size := min(cmp.Or(m.PageSize, defaultPageSize), maxPageSize)
	p, err := h.db.pages.get(pageKey{m.Prefix, string(after), int(size)})
	if err != nil {
		return nil, err
	}
	out := &pb.ListLocksResponse{NextPageToken: base64.RawURLEncoding.EncodeToString([]byte(p.next)), Read: &pb.ReadInfo{}}
	for _, l := range p.locks {
		out.Locks = append(out.Locks, lockMessage(l))
	}
	return out, nil
}

// listJobs lists the jobs of the survey. The page filters only by prefix.
func (h *handler) listJobs(_ context.Context, m *pb.ListJobsRequest) (*pb.ListJobsResponse, error) {
	if m.Lock != "" || m.After != "" || m.Declared || m.Unhealthy {
		return nil, refuse(driver.Invalid, "the console filters jobs only by prefix: use 'holdfast job list'")
	}
	survey, err := h.db.survey.get(all{})
	if err != nil {
		return nil, err
	}
	out := &pb.ListJobsResponse{}
	for _, name := range slices.Sorted(maps.Keys(survey.Jobs)) {
		if strings.HasPrefix(name, m.Prefix) {
			out.Jobs = append(out.Jobs, jobMessage(survey.Jobs[name]))
		}
	}
	return out, nil
}

func (h *handler) revokeGrant(ctx context.Context, m *pb.RevokeGrantRequest) (*pb.RevokeGrantResponse, error) {
	by, err := h.revoker(ctx)
	if err = cmp.Or(err, checkName(m.Lock)); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()
	defer h.db.forget() // even a call that has failed may have taken effect
	revoked, err := h.db.client.Revoke(ctx, m.Lock, m.Grant, cluster.RevokeOptions{By: by, Now: m.Now})
	if err != nil {
		return nil, err
	}
	h.log.Info("revoked a grant", "lock", m.Lock, "grant", m.Grant, "now", m.Now, "by", by)
	out := &pb.RevokeGrantResponse{RevocationToken: revoked.Token.String()}
	if !revoked.Unchanged {
		out.Revision = 1 // the engine has no revisions, and the page asks only whether there is one
	}
	return out, nil
}

func checkName(name string) error {
	if err := fence.ValidateLockName(name); err != nil {
		return refuse(driver.Invalid, err.Error())
	}
	return nil
}
