package relay

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"slices"
	"sync"

	"holdfast/cmd/internal/cli/exit"
	"holdfast/cmd/internal/cli/sockets"
	"holdfast/cmd/internal/cli/supervise"
)

var errBypassed = errors.New("connected to the database past the relay, where it is not fenced")

// Candidates are the sessions that a direct connection may have, apart from those of the relay.
type Candidates struct {
	Here      []uint32 // the IDs of those in the fenced database
	Elsewhere int      // the number of those in other databases
	Exact     bool     // the server has named the connection's port
}

// A BypassWatch stops a command that connects to the fenced database directly. The command may
// use the server's other databases, and only the server knows which one a connection has chosen.
type BypassWatch struct {
	Variable string
	Proxied  bool
	Warn     func(text string)

	// Leads reports whether a connection goes to the database's server.
	Leads func(context.Context, sockets.Connection) bool
	Find  func(context.Context, sockets.Connection) (Candidates, error)
	// End ends a session, whose statement would outlive the command.
	End func(ctx context.Context, id uint32)

	Stop   context.CancelCauseFunc // ends the command's lease; set by Start
	lease  context.Context
	unsure map[string]string // by inode, the owners of direct connections to an unknown database
}

// Start watches the command's sockets, and runs upkeep beside that. stop ends both.
func (w *BypassWatch) Start(grant context.Context, upkeep func(context.Context)) (stop func()) {
	w.lease, w.Stop = context.WithCancelCause(grant)
	w.unsure = map[string]string{}
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() { sockets.Watch(ctx, w.judge) })
	running.Go(func() { upkeep(ctx) })
	return func() {
		cancel()
		running.Wait()
	}
}

// Context returns the context of the command's lease, which a bypass ends.
func (w *BypassWatch) Context() context.Context { return w.lease }

func (w *BypassWatch) judge(c sockets.Connection) (done bool) {
	ctx := context.Background()
	if w.lease.Err() != nil || !w.Leads(ctx, c) {
		return true
	}
	const remembered = 100
	if len(w.unsure) < remembered && w.unsure[c.Inode] == "" {
		w.unsure[c.Inode] = c.Owner()
	}
	found, err := w.Find(ctx, c)
	if err != nil {
		return false
	}
	// Until the connection has logged in, the candidates are other clients. Behind a proxy they always may be.
	const loginLooks = 4
	settled := found.Exact || c.Look >= loginLooks && !w.Proxied && c.IsOpen()
	if !settled || (len(found.Here) > 0) == (found.Elsewhere > 0) {
		return false
	}
	delete(w.unsure, c.Inode)
	if len(found.Here) > 0 {
		w.Stop(fmt.Errorf("%s %w (let it take the address from %s and not from a file such as .env, and repeat --fence for each other variable with that address)", c.Owner(), errBypassed, w.Variable))
	}
	if len(found.Here) == 1 {
		w.End(ctx, found.Here[0])
	}
	return true
}

// Conclude fails a command that went past the relay, and warns of one that may have. Call it
// after stop. used says whether anything connected through the relay.
func (w *BypassWatch) Conclude(end *supervise.Result, used bool) {
	defer w.Stop(nil)
	switch cause := context.Cause(w.lease); {
	case errors.Is(end.Lost, errBypassed): // the supervisor has printed it
		end.Lost, end.Code = nil, exit.Failure
	case errors.Is(cause, errBypassed):
		w.Warn(cause.Error())
		end.Code = exit.Failure
	case len(w.unsure) > 0:
		w.Warn("warning: " + slices.Min(slices.Collect(maps.Values(w.unsure))) + " connected to the server past the relay, to an unknown database; if that is this one, it was not fenced")
	case end.Err == nil && !used:
		w.Warn("nothing connected through the relay, so the command was not fenced; it must read the database's address from this variable")
	}
}

// Reaches reports whether ip is an address of host. All loopback addresses count as one.
func Reaches(ctx context.Context, host string, ip netip.Addr) bool {
	known, _ := net.DefaultResolver.LookupNetIP(ctx, "ip", host)
	return slices.ContainsFunc(known, func(k netip.Addr) bool { return k.Unmap() == ip || k.IsLoopback() && ip.IsLoopback() })
}
