package lab

import (
	"context"
	"fmt"
	"net/http"
	"path/filepath"
	"slices"
	"strings"

	"connectrpc.com/connect"

	"holdfast/internal/harness/port"
	"holdfast/wire/holdfastv1"
	"holdfast/wire/holdfastv1/holdfastv1connect"
)

const clusterSize = 3

// startCluster bootstraps a cluster with one process per member.
func (r *round) startCluster(ctx context.Context) error {
	addrs, free, err := port.Reserve(2 * clusterSize)
	if err != nil {
		return err
	}
	r.cleanups = append(r.cleanups, free)
	var members []string
	for i, peer := range addrs[clusterSize:] {
		members = append(members, fmt.Sprintf("n%d=%s", i+1, peer))
	}
	for i, member := range members {
		name, peer, _ := strings.Cut(member, "=")
		r.servers = append(r.servers, &serverProcess{name: name, addr: addrs[i], command: append(slices.Clone(r.lab.cfg.ServerCommand),
			"--name", name, "--data", filepath.Join(r.dir, name), "--listen", addrs[i], "--peer-listen", peer,
			"--initial-cluster", strings.Join(members, ","), "--log-level", "error")})
	}
	r.observe = r.observeCluster
	return r.startServers(ctx)
}

// observeCluster asks each member for its own role.
func (r *round) observeCluster(ctx context.Context) (o observation) {
	var leader *serverProcess
	for _, s := range r.servers {
		state := serverState{Name: s.name}
		if state.PID, _ = s.pid(); state.PID != 0 {
			status := r.memberStatus(ctx, s.addr)
			state.Role, state.Ready = status.GetRole(), status.GetReady()
		}
		if state.Role == "leader" {
			leader = s
		}
		o.servers = append(o.servers, state)
	}
	r.leader.Store(leader)
	return o
}

// memberStatus returns nil if the member does not answer. It avoids cluster.Client,
// which would follow a redirect to the leader.
func (r *round) memberStatus(ctx context.Context, addr string) *holdfastv1.GetStatusResponse {
	ctx, cancel := context.WithTimeout(ctx, askWithin)
	defer cancel()
	client := holdfastv1connect.NewLockServiceClient(&http.Client{Transport: r.transport}, "http://"+addr,
		connect.WithAcceptCompression("gzip", nil, nil))
	res, err := client.GetStatus(ctx, connect.NewRequest(&holdfastv1.GetStatusRequest{}))
	if err != nil {
		return nil
	}
	return res.Msg
}

// serviceAddr returns the address that serves the round's lock API.
func (r *round) serviceAddr() (string, error) {
	switch leader := r.leader.Load(); {
	case r.engine == singleServer:
		return r.endpoints, nil
	case r.engine != raftCluster:
		return "", notNowf("this scene does not use a Holdfast server")
	case leader == nil:
		return "", refusef(http.StatusServiceUnavailable, "the cluster has no leader")
	default:
		return leader.addr, nil
	}
}
