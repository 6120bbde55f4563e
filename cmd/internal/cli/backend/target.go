package backend

import (
	"crypto/tls"

	"github.com/spf13/cobra"

	"holdfast/cmd/internal/cli/remote"
	"holdfast/cmd/internal/foreign"
)

// A Target is the service that a command line selects.
type Target struct {
	Servers   string
	Domain    string             // of the only service to use, or ""
	AuthToken func() string      // nil: none
	TLS       func() *tls.Config // nil: no TLS
	Engine    *foreign.System    // nil: a Holdfast server
}

// Select reads the flags and variables that name the service, and refuses the flags that it does
// not support. A command without --engine always gets a server. Nothing is sent.
func Select(cmd *cobra.Command, warn func(format string, args ...any)) (t Target, err error) {
	t.Domain = remote.ServiceDomain(cmd)
	if t.TLS, err = remote.TLSConfig(cmd, warn); err != nil {
		return t, err
	}
	if t.Servers, err = remote.Servers(cmd); err != nil {
		return t, err
	}
	if t.AuthToken, err = remote.BearerToken(cmd, warn); err != nil {
		return t, err
	}
	if cmd.LocalFlags().Lookup("engine") != nil {
		t.Engine, err = remote.Engine(cmd, t.TLS)
	}
	return t, err
}

// Address names the service, without credentials.
func (t Target) Address() string {
	if t.Engine != nil {
		return t.Engine.String()
	}
	return t.Servers
}

// Service returns the target as those see it who acquire locks.
func (t Target) Service() Service {
	if t.Engine != nil {
		return engineService{t.Engine}
	}
	return serverService{t}
}
