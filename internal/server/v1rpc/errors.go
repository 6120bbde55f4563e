package v1rpc

import (
	"errors"
	"io"
	"net/http"
	"strings"

	"connectrpc.com/connect"

	"holdfast/internal/driver"
	"holdfast/internal/server/service"
	"holdfast/internal/wire"
	pb "holdfast/internal/wire/holdfastv1"
)

var errSlowClient = &driver.Error{Kind: driver.Overloaded, Outcome: driver.Unknown, Msg: "the client does not read its responses fast enough; connect again and read"}

// codecKinds classifies the errors of connect about a message that it could not read.
var codecKinds = map[connect.Code]driver.Kind{
	connect.CodeInvalidArgument: driver.Invalid, connect.CodeResourceExhausted: driver.Limit, connect.CodeUnimplemented: driver.Unsupported,
	connect.CodeInternal: driver.Internal, connect.CodeDataLoss: driver.Internal,
}

// classify is [service.Classify] with the details that an ErrorInfo carries.
func classify(err error) *driver.Error {
	_, classified := errors.AsType[*driver.Error](err)
	if c, ok := errors.AsType[*connect.Error](err); ok && !classified {
		kind, known := codecKinds[c.Code()]
		if !known {
			kind = driver.Unavailable
		}
		return service.Refuse(kind, "%s", c.Message())
	}
	e := service.Classify(err)
	if leader, ok := errors.AsType[*service.NotLeaderError](e); ok {
		e.Err = &wire.Remote{Info: &pb.ErrorInfo{LeaderAddress: leader.Addr, Term: leader.Term}}
	} else if at, ok := errors.AsType[*service.RevisionError](e); ok {
		e.Err = &wire.Remote{Info: &pb.ErrorInfo{Revision: uint64(at.Revision)}}
	} else if ran, ok := errors.AsType[*service.RunError](e); ok {
		e.Err = &wire.Remote{Info: &pb.ErrorInfo{Run: runMessage(ran.Run)}}
	}
	return e
}

var errorWriter = connect.NewErrorWriter()

func writeError(w http.ResponseWriter, r *http.Request, err error) {
	_ = errorWriter.Write(w, r, wire.Error(classify(err))) // fails only if the client is gone
}

// NotReady refuses r if it is an RPC, and reports whether it was. The error has no
// ErrorInfo, so that clients go on to another server.
func NotReady(w http.ResponseWriter, r *http.Request, reason string) bool {
	isRPC := strings.HasPrefix(r.URL.Path, "/holdfast.v1.") && errorWriter.IsSupported(r)
	if isRPC {
		_ = errorWriter.Write(w, r, connect.NewError(connect.CodeUnavailable, errors.New(reason)))
	}
	return isRPC
}

// Deny refuses r if it is an RPC, and reports whether it was. RPC clients discard
// the body of a plain HTTP error, so their users would not see the reason.
func Deny(w http.ResponseWriter, r *http.Request, denial *driver.Error) bool {
	isRPC := r.Method == http.MethodPost && errorWriter.IsSupported(r)
	if isRPC {
		// An unread body resets the stream, and a proxy then drops the response.
		_, _ = io.CopyN(io.Discard, r.Body, min(r.ContentLength+1, wire.MaxFrame))
		writeError(w, r, denial)
	}
	return isRPC
}

// LimitLength refuses a request whose declared length exceeds a message.
func LimitLength(next http.Handler) http.Handler {
	const envelope = 64
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodPost || r.ContentLength <= wire.MaxFrame+envelope {
			next.ServeHTTP(w, r)
			return
		}
		// A client that is still sending would be reset before it reads the response.
		_, _ = io.CopyN(io.Discard, r.Body, 4*wire.MaxFrame)
		refusal := service.Refuse(driver.Limit, "the body has %d bytes: want at most %d", r.ContentLength, wire.MaxFrame)
		e := connect.NewError(connect.CodeResourceExhausted, refusal) // as connect does for a chunked body
		for _, d := range wire.Error(refusal).Details() {
			e.AddDetail(d)
		}
		_ = errorWriter.Write(w, r, e)
	})
}
