package clustercmd

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/spf13/cobra"

	"holdfast/cmd/internal/cli/remote"
	"holdfast/cmd/internal/cli/render"
	"holdfast/engine/cluster"
)

// A listedServer is an address of --server, with its status or the reason why it gave none.
type listedServer struct {
	address string
	status  *cluster.ClusterStatus
	err     error
}

// askConfigured asks every address of --server for its status, in the background. A
// service knows only its own members, so this is the only way to notice a second one.
func askConfigured(ctx context.Context, cmd *cobra.Command) (answers func() []listedServer) {
	list, _ := remote.Servers(cmd) // the caller has connected with it
	addrs := strings.Split(list, ",")
	all := make([]listedServer, len(addrs))
	var asked sync.WaitGroup
	for i, addr := range addrs {
		if len(addrs) > 1 {
			all[i].address = addr
			asked.Go(func() {
				all[i].status, all[i].err = remote.ServerStatus(cmd, ctx, addr, cluster.ClusterStatusOptions{})
			})
		}
	}
	return func() []listedServer {
		asked.Wait()
		return all
	}
}

// findForeign notes the servers that answered for another service than the surveyed one.
func (s *survey) findForeign() {
	for _, server := range s.listed {
		if st := server.status; st != nil && st.Incarnation != s.seen.Incarnation {
			s.foreign = append(s.foreign, st.Server)
		}
	}
}

// warnOfFailures prints why each member or listed address gave no status.
func (s *survey) warnOfFailures(printf func(format string, args ...any)) {
	reported := map[string]bool{}
	for _, m := range s.members {
		if m.err != nil {
			reported[m.ClientAddr] = true
			printf("warning: %s at %s: %s", render.MemberName(m.Member), m.ClientAddr, remote.Cause(m.ClientAddr, m.err))
		}
	}
	for _, server := range s.listed {
		if server.err != nil && !reported[server.address] {
			printf("warning: the listed address %s gives no status: %s", server.address, remote.Cause(server.address, server.err))
		}
	}
	if len(s.members) == 1 && slices.ContainsFunc(s.listed, func(l listedServer) bool { return l.err != nil }) {
		printf("warning: %d addresses are listed, but the service at %s has only one member; if it should be part of a cluster, check its config file",
			len(s.listed), s.seen.Server)
	}
}

// checkOneService returns an error if the configured addresses lead to several services.
func (s *survey) checkOneService() error {
	if len(s.foreign) == 0 {
		return nil
	}
	// The surveyed service is only the one that answered first, so it is not favoured.
	var services []string
	for _, server := range s.listed {
		if st := server.status; st != nil {
			services = append(services, fmt.Sprintf("  %s: domain %s, cluster of %d, log index %d", server.address, st.Domain, len(st.Members), st.Applied))
		}
	}
	return fmt.Errorf("the addresses belong to more than one lock service, so clients can hold one lock twice: %s is not in the service of %s\n%s\n"+
		"correct the address list, or find out which service to keep before you remove any data; see 'A second service' in docs/operate/troubleshooting.md",
		strings.Join(s.foreign, ", "), s.seen.Server, strings.Join(services, "\n"))
}
