package remote

import (
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"holdfast/driver"
	"holdfast/engine/cluster"
	"holdfast/internal/cli/exit"
	"holdfast/internal/cli/interrupt"
	"holdfast/internal/cli/output"
)

// FollowEvents goes through everything that happens after a revision, until it is
// interrupted. Records are of no lock, or of any.
func FollowEvents(cmd *cobra.Command, client *cluster.Client, after uint64, each func(*cluster.Event) error) error {
	ctx, interrupted, stop := interrupt.Notify(cmd.Context())
	defer stop()
	broken := false
	for {
		for batch, err := range client.Watch(ctx, cluster.WatchOptions{After: &after}) {
			if err != nil {
				if interrupted() != 0 {
					return nil
				}
				if IsPermanent(err) {
					return err
				}
				if !broken {
					fmt.Fprintf(cmd.ErrOrStderr(), "holdfast: the watch broke (%s); trying again\n", output.Printable(exit.Message(err)))
				}
				broken = true
				break
			}
			broken = false
			for i := range batch.Events {
				if err := each(&batch.Events[i]); err != nil {
					return exit.WithCode(exit.Failure, err)
				}
			}
			after = batch.Revision
		}
		if interrupted() != 0 {
			return nil
		}
		interrupt.Sleep(ctx, WatchRetry)
	}
}

// WatchRetry spaces the tries of a watch while no server answers.
const WatchRetry = 500 * time.Millisecond

// IsPermanent reports whether trying again cannot help. A line that breaks in
// the middle of a message may look like any other error.
func IsPermanent(err error) bool {
	switch driver.KindOf(err) {
	case driver.Invalid, driver.Unsupported, driver.Denied, driver.NotFound:
		return true
	}
	return false
}
