package main

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"holdfast/fence"
)

// armUsage tells of --arm.
const armUsage = "`KIND=PLACE` of a gate that is to refuse the old holder at once, as in sqlite=/srv/shop.db; may be given several times"

// A gateToArm is a gate that was opened from a KIND=PLACE argument.
type gateToArm struct {
	name string // for messages; omits a DSN, which may contain a password
	gate openGate
}

// openSpecs opens the gates given as KIND=PLACE arguments of --arm. All settings
// but the location come from p. The returned function closes the gates.
func openSpecs(cmd *cobra.Command, specs []string, p gatePlace) (gates []gateToArm, closeGates func(), err error) {
	var closers []func()
	closeGates = func() {
		for _, c := range closers {
			c()
		}
	}
	for _, spec := range specs {
		name, at, _ := strings.Cut(spec, "=")
		k, err := kindOf(name)
		if err == nil && at == "" && k.flag == dsnFlag {
			at = flagOrVariable(cmd, dsnFlag)
		}
		if err == nil && at == "" {
			err = usagef("want %s=PLACE, where PLACE is %s", name, strings.ReplaceAll(k.want, "`", ""))
		}
		var g openGate
		var closeGate func()
		if err == nil {
			p.at = at
			g, closeGate, err = k.openAt(cmd.Context(), p)
		}
		if err != nil {
			closeGates()
			return nil, nil, fmt.Errorf("--arm %s: %w", name, err)
		}
		gates, closers = append(gates, gateToArm{k.label(at), g}), append(closers, closeGate)
	}
	return gates, closeGates, nil
}

// openGatesToArm opens the gates of --arm, so that a mistake is reported before
// anything is revoked. If signed is not nil, it will hold the signed revocation token.
func openGatesToArm(cmd *cobra.Command, lock string, specs []string, signed *string) ([]gateToArm, func(), error) {
	p := gatePlace{lock: lock, slots: maxSlots} // the grant's slot is in the token
	if signed != nil {
		p.sign = func(context.Context, fence.Token) (string, error) { return *signed, nil }
	}
	gates, closeGates, err := openSpecs(cmd, specs, p)
	if err != nil {
		return nil, nil, fmt.Errorf("nothing revoked: %w", err)
	}
	return gates, closeGates, nil
}

// armAll arms each gate with a revocation token, and returns how it went, in the
// same order.
func armAll(ctx context.Context, gates []gateToArm, t fence.Token) []armedJSON {
	done := make([]armedJSON, len(gates))
	for i, g := range gates {
		ctx, cancel := context.WithTimeout(ctx, callTimeout)
		err := g.gate.Arm(ctx, t)
		cancel()
		done[i] = armedJSON{Gate: g.name, Armed: err == nil}
		// A newer token has fenced the old holder already.
		if stale, ok := errors.AsType[*fence.StaleError](err); ok && stale.Seen.Number > t.Number {
			done[i].Armed = true
		} else if err != nil {
			done[i].Error = clean(err.Error())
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
	return withCode(exitFailure, fmt.Errorf("the grant is revoked, but %s; the next holder's token, or %s, shuts it", strings.Join(failed, "; "), t))
}
