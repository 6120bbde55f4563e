package mux

import (
	"context"
	"fmt"

	"connectrpc.com/connect"

	"holdfast/engine/cluster/internal/dial"
	"holdfast/internal/driver"
	"holdfast/internal/wire"
	"holdfast/internal/wire/holdfastv1"
)

// CheckVersion fails with kind [driver.Unsupported] if the service is below
// [wire.LowestVersion], where it would ignore parts of a request, such as a key.
// The cluster version never falls, so one success is enough.
func (m *Mux) CheckVersion(ctx context.Context) *driver.Error {
	if m.versionChecked.Load() {
		return nil
	}
	version, e := m.clusterVersion(ctx)
	if e != nil {
		return e
	}
	if version < wire.LowestVersion {
		return &driver.Error{
			Kind: driver.Unsupported, Outcome: driver.No,
			Msg: fmt.Sprintf("the service is below cluster version %d, which this client needs: upgrade the servers first", wire.LowestVersion),
		}
	}
	m.versionChecked.Store(true)
	return nil
}

// clusterVersion returns the version of a member that has the lowest one, or else is ready.
// Any other member may not have applied the cluster's version yet.
func (m *Mux) clusterVersion(ctx context.Context) (version uint32, e *driver.Error) {
	noServer := m.Retry(ctx, func(st *Stream) (bool, *driver.Error) {
		version = st.Conn.ClusterVersion()
		e = nil
		if version < wire.LowestVersion {
			version, e = askVersion(ctx, st)
		}
		return e != nil && ctx.Err() == nil, e
	})
	if noServer != nil {
		return 0, noServer
	}
	return version, e
}

func askVersion(ctx context.Context, st *Stream) (uint32, *driver.Error) {
	end, ok := st.Conn.Begin()
	if !ok {
		return 0, &driver.Error{Kind: driver.Unavailable, Outcome: driver.No, Msg: "the connection was closed"}
	}
	defer end()
	defer st.Monitor()()
	ctx, cancel := context.WithTimeout(ctx, MaxSilence)
	defer cancel()
	res, err := dial.ClientsOf(st.Conn).GetStatus(ctx, connect.NewRequest(&holdfastv1.GetStatusRequest{}))
	if err != nil {
		e := wire.FromError(err)
		e.Outcome = driver.No
		return 0, e
	}
	status := res.Msg
	if status.GetClusterVersion() < wire.LowestVersion && !status.GetReady() {
		return 0, &driver.Error{Kind: driver.Unavailable, Outcome: driver.No, Msg: "the server is not ready: " + status.GetNotReadyReason()}
	}
	return status.GetClusterVersion(), nil
}
