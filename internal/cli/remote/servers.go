package remote

import (
	"os"
	"strings"

	"github.com/spf13/cobra"

	"holdfast/internal/cli/exit"
	"holdfast/internal/cli/flags"
)

// Defaults and limits of --server.
const (
	DefaultServer = "127.0.0.1:7433"
	EnvServer     = "HOLDFAST_SERVER"
	maxServers    = 64
)

// AddServerFlags adds --server and the TLS flags to cmd and its subcommands.
func AddServerFlags(cmd *cobra.Command) {
	cmd.PersistentFlags().String("server", "", "`host:port,…` of the lock service (default $"+EnvServer+", else "+DefaultServer+")")
	AddTLSFlags(cmd)
}

// Servers returns the validated list of server addresses.
func Servers(cmd *cobra.Command) (string, error) {
	from, list := "--server", cmd.Flag("server").Value.String()
	if !cmd.Flag("server").Changed {
		from, list = EnvServer, os.Getenv(EnvServer)
		if list == "" {
			return DefaultServer, nil
		}
	}
	addrs := strings.Split(list, ",")
	if len(addrs) > maxServers {
		return "", exit.Usagef("%s names %d servers: want 1 to %d", from, len(addrs), maxServers)
	}
	for i, a := range addrs {
		addrs[i] = strings.TrimSpace(a)
		if err := flags.CheckAddress(addrs[i], false); err != nil {
			return "", exit.Usagef("%s %q: %w", from, list, err)
		}
	}
	return strings.Join(addrs, ","), nil
}
