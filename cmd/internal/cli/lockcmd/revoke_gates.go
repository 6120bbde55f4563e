package lockcmd

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"holdfast/cmd/internal/cli/exit"
	"holdfast/cmd/internal/cli/gateopen"
	"holdfast/cmd/internal/cli/output"
	"holdfast/cmd/internal/cli/remote"
	"holdfast/fence"
)

// armUsage tells of --arm.
const armUsage = "`KIND=PLACE` of a gate to arm against the old holder immediately, as in sqlite=/srv/shop.db; may be repeated"

// openGatesToArm opens the gates of --arm, so that a mistake is reported before
// anything is revoked. If signed is not nil, it will hold the signed revocation token.
func openGatesToArm(cmd *cobra.Command, lock string, specs []string, signed *string) ([]gateopen.Named, func(), error) {
	p := gateopen.Config{Lock: lock, Slots: gateopen.MaxSlots} // the grant's slot is in the token
	if signed != nil {
		p.Sign = func(context.Context, fence.Token) (string, error) { return *signed, nil }
	}
	gates, closeGates, err := gateopen.OpenSpecs(cmd.Context(), cmd, specs, p)
	if err != nil {
		return nil, nil, fmt.Errorf("nothing revoked: %w", err)
	}
	return gates, closeGates, nil
}

// armAll arms each gate with a revocation token, and returns how it went, in the
// same order.
func armAll(ctx context.Context, gates []gateopen.Named, t fence.Token) []armedJSON {
	done := make([]armedJSON, len(gates))
	for i, g := range gates {
		ctx, cancel := context.WithTimeout(ctx, remote.CallTimeout)
		err := g.Gate.Arm(ctx, t)
		cancel()
		done[i] = armedJSON{Gate: g.Name, Armed: err == nil}
		// A newer token has fenced the old holder already.
		if stale, ok := errors.AsType[*fence.StaleError](err); ok && stale.Seen.Number > t.Number {
			done[i].Armed = true
		} else if err != nil {
			done[i].Error = output.Label(err.Error())
		}
	}
	return done
}

// armedError says which gates still let the old holder in; nil if none does.
func armedError(done []armedJSON, t fence.Token) error {
	var failed []string
	for _, a := range done {
		if !a.Armed {
			failed = append(failed, fmt.Sprintf("gate %s still accepts the old holder: %s", a.Gate, a.Error))
		}
	}
	if failed == nil {
		return nil
	}
	return exit.WithCode(exit.Failure, fmt.Errorf("the grant is revoked, but %s; arm it with the next holder's token or with %s", strings.Join(failed, "; "), t))
}
