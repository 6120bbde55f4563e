package gateopen

import (
	"context"
	"fmt"
	"slices"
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

	place      string
	inDatabase bool
}

// MarkOutage is the function [MarkOutage] for a gate in a database server. It returns the error of
// another gate as it is.
func (n Named) MarkOutage(err error) error {
	if n.inDatabase {
		return MarkOutage(err)
	}
	return err
}

// OpenSpecs opens the gates given as KIND=PLACE arguments of --arm. All settings
// but the location come from p. The returned function closes the gates.
func OpenSpecs(ctx context.Context, cmd *cobra.Command, specs []string, p Config) (gates []Named, closeGates func(), err error) {
	hasURL := slices.ContainsFunc(specs, func(spec string) bool { return isURL(strings.TrimPrefix(spec, "http=")) })
	if err := checkHeaderUse(cmd, hasURL); err != nil {
		return nil, nil, err
	}
	p.headers = headersOf(cmd)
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
		g := Named{Flag: "--arm", Name: k.label(at), place: at, inDatabase: k.flag == DSNFlag}
		var closeGate func()
		if err == nil {
			p.Place = at
			g.Gate, closeGate, err = k.openAt(ctx, p)
		}
		if err == nil {
			closers = append(closers, closeGate)
			if pg, ok := g.Gate.(PostgresGate); ok {
				err = pg.Database.requireFence(ctx)
			}
		}
		if err != nil {
			closeGates()
			return nil, nil, fmt.Errorf("--arm %s: %w", name, g.MarkOutage(err))
		}
		gates = append(gates, g)
	}
	return gates, closeGates, nil
}
