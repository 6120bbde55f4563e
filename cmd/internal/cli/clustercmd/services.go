package clustercmd

import (
	"context"
	"fmt"
	"strings"
	"sync"

	"github.com/spf13/cobra"

	"holdfast/cmd/internal/cli/remote"
	"holdfast/engine/cluster"
)

// askConfigured asks every address of --server for its status, in the background. A
// service knows only its own members, so this is the only way to notice a second one.
func askConfigured(ctx context.Context, cmd *cobra.Command) (answers func() []*cluster.ClusterStatus) {
	list, _ := remote.Servers(cmd) // the caller has connected with it
	addrs := strings.Split(list, ",")
	all := make([]*cluster.ClusterStatus, len(addrs))
	var asked sync.WaitGroup
	for i, addr := range addrs {
		if len(addrs) > 1 {
			asked.Go(func() { all[i], _ = remote.ServerStatus(cmd, ctx, addr, cluster.ClusterStatusOptions{}) })
		}
	}
	return func() []*cluster.ClusterStatus {
		asked.Wait()
		return all
	}
}

// findForeign notes the servers that answered for another service than the surveyed one.
func (s *survey) findForeign(answers []*cluster.ClusterStatus) {
	for _, st := range answers {
		if st != nil && st.Incarnation != s.seen.Incarnation {
			s.foreign = append(s.foreign, st.Server)
		}
	}
}

// checkOneService returns an error if the configured addresses lead to several services.
func (s *survey) checkOneService() error {
	if len(s.foreign) == 0 {
		return nil
	}
	return fmt.Errorf("the addresses belong to more than one lock service, so clients can hold one lock twice: %s is not in the service of %s; correct the address list, or keep one node's data and add the others with empty directories",
		strings.Join(s.foreign, ", "), s.seen.Server)
}
