package gatecmd

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"time"

	"github.com/spf13/cobra"

	"holdfast/fence"
	"holdfast/gate/door"
	"holdfast/gate/httpgate"
	"holdfast/internal/cli/daemon"
	"holdfast/internal/cli/exit"
	"holdfast/internal/cli/flags"
	"holdfast/internal/cli/gateopen"
	"holdfast/internal/cli/interrupt"
	"holdfast/internal/cli/output"
	"holdfast/server/tlsfiles"
)

const defaultGateListen = "127.0.0.1:7435"

// gateHTTPSettings are the flags of gate http.
type gateHTTPSettings struct {
	address  string
	insecure bool
	tls      daemon.TLSFlags
	log      daemon.LogFlags
	proxy    httpgate.ProxyConfig
	door     door.Config
	lock     string
	routes   []string
	marks    gateMarks
	domain   string
	slots    int
	deadline time.Duration // --upstream-max-request
	keys     gateKeys
	reports  gateReports
}

func gateHTTPCmd() *cobra.Command {
	s := &gateHTTPSettings{slots: 1}
	cmd := &cobra.Command{
		Use:   "http --upstream URL --lock NAME --marks FILE --upstream-max-request DURATION",
		Short: "Stand before an HTTP API, and let no late writer through",
		Long: `Runs a proxy before an HTTP API that nobody can change. A request that writes must
carry a fencing token of the lock in the header Fencing-Token, and is refused if a
newer one was seen. GET, HEAD, OPTIONS and TRACE pass without. Let nobody reach the
API but by this proxy.

Whoever has acquired the lock arms the gate before he reads (holdfast.Arm does):

  curl -X POST -H "Fencing-Token: $HOLDFAST_TOKEN" http://127.0.0.1:7435` + httpgate.ArmPath + `

That succeeds only when no older request can still take effect. So the proxy must
know when one is over: it has its answer from the API, or --upstream-max-request
has passed since it was sent. State there the longest time for which the API goes
on with a request, also when the connection is gone. After this proxy was killed, no
newer token gets in for that time. The proxy also waits that long after a status
that leaves work running: 202, 408, 499, or 502 and above.

With --report-to the lock service is told which tokens are refused, so that
'holdfast refusals' shows them; no request ever waits for that.

One process guards an API: a second one with the same marks is refused. What the
gate remembers is shown by 'holdfast gate show --kind http --path FILE', which asks
the running proxy over a socket beside the file, or at --control.

Without a disk that outlives the process, keep the marks in PostgreSQL. A second
proxy on another machine can then stand by: with --standby it listens once the first
has ended, or has lost its connection to the database.

SIGTERM and SIGINT let requests have their answers, for ` + daemon.StopTimeout.String() + ` at most.

` + exit.ListenerHelp,
		Example: "  holdfast gate http --upstream http://127.0.0.1:8080 --lock invoices --marks /var/lib/holdfast/shop.marks --upstream-max-request 30s\n" +
			"  holdfast gate http --upstream https://shop.internal --route /invoices=invoices --route /prices=prices --marks shop.marks --upstream-max-request 1m\n" +
			"  holdfast gate http --upstream http://shop:8080 --lock invoices --marks postgres://gate@db/shop --standby --control /run/gate --upstream-max-request 30s",
		Args: flags.ExactArgs(),
	}
	s.register(cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if err := s.check(cmd); err != nil {
			return err
		}
		return s.run(cmd)
	}
	return cmd
}

func (s *gateHTTPSettings) register(cmd *cobra.Command) {
	f := cmd.Flags()
	s.address = defaultGateListen
	f.Var(flags.ListenAddress(&s.address), "listen", "`host:port` to listen on; port 0 picks a free one")
	f.StringVar(&s.proxy.Upstream, "upstream", "", "`URL` of the API: http://host:port or https://host (required)")
	f.StringVar(&s.lock, "lock", "", "`NAME` of the lock whose tokens may write")
	f.StringArrayVar(&s.routes, "route", nil, "`PATH=LOCK`: another lock for each part of the API, in place of --lock; may be repeated")
	s.marks.register(cmd)
	f.Var(flags.Duration(&s.deadline, time.Millisecond, door.MaxBound), "upstream-max-request", "how long at most the API goes on with a request that it has received (required)")
	f.Var(flags.Duration(&s.door.Bound, time.Millisecond, door.MaxBound), "bound", "how long arming waits for older requests (default "+door.DefaultBound.String()+")")
	f.Var(flags.Int(&s.slots, 1, gateopen.MaxSlots), "slots", "how many permits the lock has")
	flags.AddBool(f, &s.door.AllowShared, "shared", "let shared tokens write too")
	flags.AddBool(f, &s.proxy.Reads, "guard-reads", "want a token for GET, HEAD, OPTIONS and TRACE too")
	f.StringVar(&s.door.Name, "name", "", "`NAME` of the gate in errors and logs (default: the upstream's address)")
	f.StringVar(&s.domain, "domain", "", "fence `domain` of the lock service (default: that of the first token)")
	flags.AddBool(f, &s.proxy.KeepHost, "keep-host", "let the API see the host that the client asked for, in place of its own")
	s.keys.register(f)
	s.reports.register(f)
	s.tls.Register(f)
	flags.AddBool(f, &s.insecure, "insecure", "allow to listen, without TLS, where others than this machine can connect")
	s.log.Register(f)
}

func (s *gateHTTPSettings) check(cmd *cobra.Command) error {
	if s.proxy.Upstream == "" {
		return exit.Usagef("--upstream is missing: want the API's URL, such as http://127.0.0.1:8080")
	}
	if err := s.marks.check(cmd); err != nil {
		return err
	}
	if s.deadline == 0 {
		return exit.Usagef("--upstream-max-request is missing: want the longest time for which the API goes on with a request, such as 30s; look at its own time limits")
	}
	if err := s.tls.Check(); err != nil {
		return err
	}
	if daemon.IsPublic(s.address) && !s.insecure && s.tls.Cert == "" {
		return exit.Usagef("--listen %s: without TLS only this machine may connect: want --cert and --key, a loopback address such as %s, or --insecure if you accept that whoever reads the network can use the tokens that pass",
			s.address, defaultGateListen)
	}
	if s.domain != "" {
		var err error
		if s.door.Domain, err = fence.ParseDomain(s.domain); err != nil {
			return exit.Usagef("--domain: %w", err)
		}
	}
	var err error
	if s.door.Verifier, err = s.keys.verifier(); err != nil {
		return err
	}
	s.proxy.MaxRequest, s.door.MaxRequest, s.door.Slots = s.deadline, s.deadline, uint32(s.slots)
	return nil
}

// run serves until a signal or a failure ends it.
func (s *gateHTTPSettings) run(cmd *cobra.Command) (err error) {
	routes, err := parseRoutes(s.lock, s.routes)
	if err != nil {
		return err
	}
	log, flush := daemon.StartLog(cmd, s.log)
	defer flush()
	s.proxy.Logger, s.door.Logger = log, log
	reporter, err := s.reports.open(log)
	if err != nil {
		return err
	}
	if reporter != nil {
		defer reporter.Close()
		s.door.Reporter = reporter
	}
	proxy, err := httpgate.NewProxy(s.proxy)
	if err != nil {
		return exit.Usagef("--upstream: %w", err)
	}
	ctx, _, stop := interrupt.Notify(cmd.Context())
	defer stop()
	marks, closeMarks, err := s.marks.open(ctx, log)
	if s.marks.standby && ctx.Err() != nil {
		return nil // a signal came while it waited
	}
	if err != nil {
		return err
	}
	defer func() {
		switch ending := closeMarks(); {
		case errors.Is(ending, fence.ErrUndrained):
			log.Warn("stopped before all requests had their answers: after the next start no newer token gets in for --upstream-max-request", "error", ending)
		case ending != nil && err == nil:
			err = ending
		}
	}()
	s.door.Marks = marks
	doors, err := routes.open(ctx, s.door, proxy)
	if err != nil {
		return err
	}
	listener, err := s.listen(ctx, log)
	if err != nil {
		return err
	}
	control, err := s.marks.listen()
	if err != nil {
		return errors.Join(err, listener.Close())
	}
	operators := http.NewServeMux()
	operators.Handle(httpgate.ControlPath, httpgate.Control(doors...))
	operators.Handle(httpgate.ArmPath, httpgate.Endpoint(doors...))
	g := gateServers{log: log, stop: stop, notes: daemon.NewNotifier(log)}
	g.add(listener, routes)
	if control != nil {
		g.add(control, operators)
	}
	if _, err := fmt.Fprintf(cmd.OutOrStdout(), "holdfast: guarding %s on %s, marks in %s\n", output.Printable(s.proxy.Upstream), listener.Addr(), &s.marks); err != nil {
		return errors.Join(exit.OutputError(err), g.end())
	}
	ctx, taken := untilTaken(ctx, marks)
	return errors.Join(g.run(ctx, listener.Addr().String()), taken())
}

// untilTaken returns a context that ends when another process has taken the marks;
// taken then returns an error.
func untilTaken(ctx context.Context, marks *door.Marks) (_ context.Context, taken func() error) {
	ctx, end := context.WithCancelCause(ctx)
	go func() {
		select {
		case <-marks.Taken():
			end(door.ErrTaken)
		case <-ctx.Done():
		}
	}()
	return ctx, func() error {
		defer end(nil)
		if errors.Is(context.Cause(ctx), door.ErrTaken) {
			return fmt.Errorf("%w: start this proxy again, with --standby", door.ErrTaken)
		}
		return nil
	}
}

// listen opens the port for clients, with TLS if there is a certificate.
func (s *gateHTTPSettings) listen(ctx context.Context, log *slog.Logger) (net.Listener, error) {
	var set *tlsfiles.Set
	if files := s.tls.Files(); !files.IsZero() {
		var err error
		if set, err = tlsfiles.Open(files, tlsfiles.Options{Role: tlsfiles.Server, Logger: log}); err != nil {
			return nil, err
		}
	}
	l, err := net.Listen("tcp", s.address)
	if err != nil {
		return nil, fmt.Errorf("--listen: %w", err)
	}
	if set == nil {
		return l, nil
	}
	go set.Watch(ctx)
	return tls.NewListener(l, set.Server()), nil
}
