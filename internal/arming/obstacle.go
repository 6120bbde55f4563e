package arming

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"net"
	"strings"
	"sync/atomic"
)

// An Obstacle is a temporary reason why a remote gate is not armed.
type Obstacle int32

const (
	// None means that the gate is armed, is not remote, or has failed for good.
	None Obstacle = iota
	// Undrained means that an older request may still take effect.
	Undrained
	// Unreachable means that the gate has not answered.
	Unreachable
	// StoreDown means that the database in which the gate keeps its mark has not answered. A
	// [Retry] does not cover it: a job gives the lock to other hosts between its attempts.
	StoreDown
)

type reportKey struct{}

// Observe returns the context for one call of a gate's Arm, and a function that returns the
// gate's latest report. A context passes through an application's wrapper around the gate,
// and leaves the types of the gate's errors as they are.
func Observe(ctx context.Context) (context.Context, func() Obstacle) {
	report := new(atomic.Int32)
	return context.WithValue(ctx, reportKey{}, report), func() Obstacle { return Obstacle(report.Load()) }
}

// Report passes o to the caller of [Observe], if there is one.
func Report(ctx context.Context, o Obstacle) {
	if report, ok := ctx.Value(reportKey{}).(*atomic.Int32); ok {
		report.Store(int32(o))
	}
}

// IsGatewayStatus reports whether a load balancer sends this HTTP status while the gate is down.
func IsGatewayStatus(status int) bool { return status >= 502 && status <= 504 }

// IsNetworkFailure reports whether an HTTP request has failed in a way that a restart of its
// server explains. A certificate error is not such a failure.
func IsNetworkFailure(err error) bool {
	if _, invalid := errors.AsType[*net.AddrError](err); invalid || err == nil || errors.Is(err, fs.ErrPermission) {
		return false
	}
	if op, ok := errors.AsType[*net.OpError](err); ok {
		return op.Op != "remote error" && op.Op != "local error" // these are TLS alerts
	}
	network, ok := errors.AsType[net.Error](err)
	if !ok {
		return false
	}
	// net/http does not export these errors.
	for _, text := range []string{"server sent GOAWAY", "server closed idle connection", "http2: client conn"} {
		if strings.Contains(err.Error(), text) {
			return true
		}
	}
	return network.Timeout() || errors.Is(err, context.DeadlineExceeded) || errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF)
}
