package servecmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"

	"github.com/spf13/cobra"

	"holdfast/cmd/internal/cli/buildinfo"
	"holdfast/cmd/internal/cli/daemon"
	"holdfast/cmd/internal/cli/diag"
	"holdfast/cmd/internal/cli/exit"
	"holdfast/cmd/internal/cli/gcpolicy"
	"holdfast/internal/harness/localcluster"
	"holdfast/internal/server"
	"holdfast/internal/server/node"
)

// A runningServer is what serve needs of a server.
type runningServer interface {
	Addr() string
	EtcdAddr() string
	// Beat rises as long as the node is at work.
	Beat() uint64
	// Wait returns when the server has stopped: nil if it was asked to.
	Wait() error
	Stop(ctx context.Context) error
}

// endCode is the exit code of a server that cannot start, or has failed.
func endCode(err error) int {
	if node.Lasting(err) {
		return exit.Permanent
	}
	return exit.Failure
}

// serverConfig turns the settings into a server's configuration.
func serverConfig(ctx context.Context, s *serveSettings, log *slog.Logger) (server.Config, error) {
	if info, err := os.Stat(s.data); err == nil && !info.IsDir() {
		return server.Config{}, exit.Usagef("--data %s is not a directory", s.data)
	}
	hosts, err := daemon.ParseAllowedHosts(s.allowedHosts)
	if err != nil {
		return server.Config{}, err
	}
	cfg := server.Config{
		MetricsListen: s.metricsListen, AllowedHosts: hosts, EtcdListen: s.etcdListen, EtcdAdvertise: s.etcdAdvertise,
		Listen: s.listen, TLS: s.tls.Files(), ClientCertsOptional: s.tls.clientCerts == certsOptional,
		OperatorTokenFile: s.tls.tokens, OperatorCertNames: s.tls.operatorNames(), Dir: s.data, Insecure: s.insecure, SequencerKeys: s.sequencerKeys(), Pprof: s.pprof, Console: s.console,
		Tick: s.cluster.heartbeat, ElectionTimeout: s.cluster.election, HandoverTime: cmp.Or(s.handoverTime, -1),
		Cluster: s.cluster.config(), MaxSessions: s.maxSessions, MaxStateBytes: int64(s.maxStateBytes), SnapshotEntries: uint64(s.snapshotEvery), Logger: log, Version: buildinfo.Read().Version,
	}
	if err := cfg.CheckEtcd(ctx); err != nil {
		if _, lookup := errors.AsType[*net.DNSError](err); !lookup { // which may succeed at the next start
			return server.Config{}, exit.Usagef("--%w", err)
		}
	}
	return cfg, nil
}

// checkSettings implements serve --check.
func checkSettings(cmd *cobra.Command, s *serveSettings) error {
	if err := s.check(); err != nil {
		return err
	}
	log := slog.New(diag.Handler{Printf: diag.Printer(cmd)})
	warnOfUnknownEnv(log, cmd.Flags(), os.Environ())
	cfg, err := serverConfig(cmd.Context(), s, log)
	if err != nil {
		return err
	}
	if err := cfg.Check(cmd.Context()); err != nil {
		return exit.WithCode(endCode(err), err)
	}
	s.warnOfMistakes(log)
	_, err = fmt.Fprintln(cmd.OutOrStdout(), "the settings are valid")
	return err
}

// startServer starts a server with the settings.
func startServer(ctx context.Context, s *serveSettings, log *slog.Logger) (runningServer, error) {
	cfg, err := serverConfig(ctx, s, log)
	if err != nil {
		return nil, err
	}
	cfg.Hooks.NewAddresses = os.Getenv(localcluster.NewAddressesEnv) != ""
	relaxTimers()
	gcpolicy.LimitMemory(log)
	defer gcpolicy.Start()()
	srv, err := server.Start(ctx, cfg)
	if err != nil {
		return nil, exit.WithCode(endCode(err), fmt.Errorf("starting the server: %w", err))
	}
	return srv, nil
}
