package runcmd

import (
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"holdfast/engine/cluster"
	"holdfast/internal/cli/exit"
	"holdfast/internal/cli/flags"
	"holdfast/internal/cli/render"
)

// checkKey validates --once-for and --remember. An empty key is refused: it usually comes
// from an unset variable, and would let the job run on every host.
func (f *runFlags) checkKey(cmd *cobra.Command) error {
	switch given := cmd.Flags().Changed("once-for"); {
	case !given && f.remember > 0:
		return exit.Usagef("--remember needs --once-for KEY")
	case !given:
		return nil
	case f.oncePer > 0 || f.shared || f.limit > 1:
		return exit.Usagef("--once-for cannot be combined with --once-per, --shared or --limit")
	}
	if err := flags.CheckRunKey(f.onceFor); err != nil {
		return fmt.Errorf("--once-for: %w", err)
	}
	return nil
}

// alreadyRun explains the refusal of a key.
func (r *runRequest) alreadyRun(run *cluster.Run) error {
	refusal := fmt.Sprintf("lock %q is closed for this key: %s", r.name, render.RunText(*run))
	switch run.Outcome {
	case cluster.RunFailed, cluster.RunLost:
		return fmt.Errorf("%s; to repeat it, add --retry-failed", refusal)
	case cluster.RunSucceeded:
		return fmt.Errorf("%s; %s", refusal, r.clearAdvice())
	}
	return errors.New(refusal)
}

func (r *runRequest) clearAdvice() string {
	return "an operator can allow another run with: " + render.ClearRunCommand(r.name, r.acquire.OnceFor)
}
