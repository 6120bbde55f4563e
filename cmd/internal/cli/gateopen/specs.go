package gateopen

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"holdfast/cmd/internal/cli/exit"
	"holdfast/cmd/internal/cli/flags"
)

// A Named is a gate that was opened from a KIND=PLACE argument.
type Named struct {
	Flag string // that named it
	Name string // for messages; omits a DSN, which may contain a password
	Gate Gate

	place string
}

// OpenSpecs opens the gates given as KIND=PLACE arguments of --arm. All settings
// but the location come from p. The returned function closes the gates.
func OpenSpecs(cmd *cobra.Command, specs []string, p Config) (gates []Named, closeGates func(), err error) {
	var closers []func()
	closeGates = func() {
		for _, c := range closers {
			c()
		}
	}
	for _, spec := range specs {
		name, at, _ := strings.Cut(spec, "=")
		k, err := kindOf(name)
		if err == nil && at == "" && k.flag == DSNFlag {
			at = flags.ValueOrEnv(cmd, DSNFlag)
		}
		if err == nil && at == "" {
			err = exit.Usagef("want %s=PLACE, where PLACE is %s", name, k.want)
		}
		var g Gate
		var closeGate func()
		if err == nil {
			p.Place = at
			g, closeGate, err = k.openAt(cmd.Context(), p)
		}
		if err != nil {
			closeGates()
			return nil, nil, fmt.Errorf("--arm %s: %w", name, err)
		}
		gates, closers = append(gates, Named{"--arm", k.label(at), g, at}), append(closers, closeGate)
	}
	return gates, closeGates, nil
}
