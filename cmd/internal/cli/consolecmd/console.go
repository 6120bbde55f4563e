// Package consolecmd implements "holdfast console".
package consolecmd

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"strings"

	"github.com/spf13/cobra"

	"holdfast/cmd/internal/cli/daemon"
	"holdfast/cmd/internal/cli/exit"
	"holdfast/cmd/internal/cli/flags"
	"holdfast/cmd/internal/cli/interrupt"
	"holdfast/cmd/internal/cli/remote"
	"holdfast/cmd/internal/engineconsole"
	"holdfast/cmd/internal/foreign"
	"holdfast/internal/base/input"
	"holdfast/internal/base/tlsfiles"
	"holdfast/internal/client/clientconfig"
	"holdfast/internal/engine/pgruns"
	"holdfast/internal/server"
)

const defaultListen = "127.0.0.1:7480"

const help = `Serves the web console at /console, and Prometheus metrics at /metrics, for the
locks and jobs in a PostgreSQL database. A Holdfast server has both built in.

It creates nothing in the database, and keeps running while that is down. With a
role that may only read, nobody can revoke a grant from the page.

By default it listens on loopback. Local users can then read, and root and the
console's own user can revoke. On any other address it needs --cert, --key and
--operator-token-file, and serves only callers with a token.

--cert and --key are for the console's own port. To connect to the database with
TLS, use the address's ssl parameters or HOLDFAST_CA.`

type settings struct {
	listen, tokenFile, allowedHosts string
	tls                             tlsfiles.Files
	insecure                        bool
	log                             daemon.LogFlags
}

// New returns the console command.
func New() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "console --engine ADDRESS",
		Short:   "Serve the web console and metrics of the PostgreSQL engine",
		Long:    help,
		Example: "  holdfast console --engine postgres://monitor@db/shop",
		Args:    flags.ExactArgs(),
	}
	s := settings{listen: defaultListen}
	fs := cmd.Flags()
	fs.String("engine", "", "`address` of the PostgreSQL database (default $"+flags.EnvEngine+")")
	fs.Var(flags.ListenAddress(&s.listen), "listen", "`host:port` to listen on")
	fs.StringVar(&s.tls.Cert, "cert", "", "PEM `file` with the console's certificate; with --key, enables TLS")
	fs.StringVar(&s.tls.Key, "key", "", "PEM `file` with the private key for --cert")
	fs.StringVar(&s.tokenFile, remote.TokenFileFlag, "", "`file` of operator tokens, one NAME:TOKEN per line")
	fs.StringVar(&s.allowedHosts, "allowed-hosts", "", "`host,…` names that are accepted besides addresses and localhost")
	flags.AddBool(fs, &s.insecure, "insecure", "let everyone who can reach the port read, even without TLS")
	s.log.Register(fs)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error { return run(cmd, s) }
	return cmd
}

func run(cmd *cobra.Command, s settings) error {
	ctx, _, stop := interrupt.NotifyDaemon(cmd.Context())
	defer stop()
	log, flush := daemon.StartLog(cmd, s.log)
	defer flush()
	cfg, err := s.config(ctx)
	if err != nil {
		return err
	}
	cfg.Logger = log
	system, err := selectDatabase(cmd, log)
	if err != nil {
		return err
	}
	return system.WithRuns(func(store pgruns.Store) error {
		cfg.Store = store
		srv, err := engineconsole.NewServer(cfg)
		if err != nil {
			return exit.WithCode(exit.Usage, err)
		}
		listener, scheme, err := s.open(ctx, log)
		if err != nil {
			return err
		}
		fmt.Fprintf(cmd.OutOrStdout(), "holdfast: console on %s://%s/console\n", scheme, listener.Addr())
		defer context.AfterFunc(ctx, func() { _ = srv.Close() })()
		if err := srv.Serve(listener); !errors.Is(err, http.ErrServerClosed) {
			return err
		}
		return nil
	})
}

// config checks the settings, and returns those of access.
func (s settings) config(ctx context.Context) (cfg engineconsole.Config, _ error) {
	if (s.tls.Cert == "") != (s.tls.Key == "") {
		return cfg, exit.Usagef("--cert and --key must be given together")
	}
	host, _, _ := net.SplitHostPort(s.listen) // the flag has checked it
	isLoopback, err := server.OnLoopback(ctx, host)
	switch {
	case err != nil:
		return cfg, exit.Usagef("--listen: %w", err)
	case isLoopback:
		cfg.Exposure = engineconsole.Loopback
	case s.insecure:
		cfg.Exposure = engineconsole.Insecure
	case s.tls.Cert == "" || s.tokenFile == "":
		return cfg, exit.Usagef("other machines can reach --listen %s, so it needs --cert, --key and --%s; "+
			"--insecure lets everyone read instead", s.listen, remote.TokenFileFlag)
	}
	cfg.TokenFile = s.tokenFile
	hosts, err := daemon.ParseAllowedHosts(s.allowedHosts)
	for _, name := range hosts {
		cfg.AllowedHosts = append(cfg.AllowedHosts, strings.TrimSuffix(strings.ToLower(name), "."))
	}
	return cfg, err
}

func selectDatabase(cmd *cobra.Command, log *slog.Logger) (*foreign.System, error) {
	address := flags.ValueOrEnv(cmd, "engine")
	if address == "" {
		return nil, exit.Usagef("--engine is missing: give the address of a PostgreSQL database; " +
			"a Holdfast server has its own console, at /console")
	}
	names := clientconfig.Names{CA: flags.EnvName("ca"), Cert: flags.EnvName("cert"), Key: flags.EnvName("key")}
	files := tlsfiles.Files{CA: input.Getenv(names.CA), Cert: input.Getenv(names.Cert), Key: input.Getenv(names.Key)}
	secure, err := clientconfig.TLS(files, input.Unspecified, names, log)
	if err != nil {
		return nil, exit.WithCode(exit.Usage, err)
	}
	system, err := foreign.Parse(address, secure)
	if err != nil {
		return nil, exit.Usagef("--engine: %w", err)
	}
	if !system.KeepsRuns {
		return nil, exit.Usagef("--engine names %s, but the console needs PostgreSQL", system.Name)
	}
	return system, nil
}

// open listens. A renewed certificate is loaded until ctx ends.
func (s settings) open(ctx context.Context, log *slog.Logger) (_ net.Listener, scheme string, _ error) {
	if s.tls.IsZero() {
		listener, err := new(net.ListenConfig).Listen(ctx, "tcp", s.listen)
		return listener, "http", err
	}
	certificates, err := tlsfiles.Open(s.tls, tlsfiles.Options{Role: tlsfiles.Server, Logger: log})
	if err != nil {
		return nil, "", exit.WithCode(exit.Usage, err)
	}
	go certificates.Watch(ctx)
	listener, err := tls.Listen("tcp", s.listen, certificates.Server())
	return listener, "https", err
}
