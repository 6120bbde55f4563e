// Package drillcmd implements "holdfast drill".
package drillcmd

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"holdfast/engine/cluster"
	"holdfast/internal/cli/exit"
	"holdfast/internal/cli/flags"
	"holdfast/internal/cli/interrupt"
	"holdfast/internal/cli/remote"
	"holdfast/internal/cli/stagecmd"
	"holdfast/internal/foreign"
	"holdfast/lab/stage"
	"holdfast/server"
)

const drillLock = "invoices"

// The range of --ttl. At the maximum the drill takes about a minute.
const (
	drillMinTTL = time.Second
	drillMaxTTL = 5 * time.Second
)

// drillWaiterTTL is B's TTL with --kill-leader. It must outlast a slow election.
const drillWaiterTTL = 15 * time.Second

// errUnexpected reports an unexpected outcome.
var errUnexpected = errors.New("drill: what happened is not what the theory says")

type drillFlags struct {
	fencing string
	ttl     time.Duration
	a, b    string
	gate    string
	dsn     string
	bucket  string
	output  string

	nodes      int
	killLeader bool
	engine     *foreign.System // nil: a service of the drill's own
}

// The kinds of gates, and ledgers, that a drill can be played with.
const (
	gateSQLite   = "sqlite"
	gatePostgres = "postgres"
	gateMariaDB  = "mariadb"
	gateRedis    = "redis"
	gateFile     = "file"
	gateHTTP     = "http"
	gateS3       = "s3"
)

// drillGates describes the ledger of each kind.
var drillGates = map[string]string{
	gateSQLite: "SQLite", gatePostgres: "PostgreSQL", gateMariaDB: "MariaDB", gateRedis: "a list in Redis", gateFile: "a file", gateHTTP: "an HTTP API", gateS3: "an object in S3",
}

// drillDSN are the kinds whose ledger is at --dsn, and what that looks like.
var drillDSN = map[string]string{
	gatePostgres: "postgres://user@host/database", gateMariaDB: "mysql://user:password@host:port/database", gateRedis: "redis://user:password@host:6379/0",
}

const drillHelp = `drill stages, on real processes, the failure that no lock service can prevent:
a lock holder is paused, outlives its lease, and writes when it wakes.

It starts a lock service on a loopback port, two worker processes and a ledger,
all in a temporary directory, and plays the story without fencing
(the late write lands and the ledger is corrupted), then with fencing (the gate
at the ledger refuses the late write). Nothing is simulated: the pause is
SIGSTOP, and the worker takes no care of its own.

--gate says where the ledger is. sqlite, file and http (an API that the drill
serves on a loopback port) need nothing. postgres needs an address, --dsn, of a
database (PostgreSQL 13 or newer) in which the user may create a schema: the
drill keeps everything in one of its own, holdfast_drill_NUMBER, and removes it.
mariadb needs that of a MariaDB (10.6 or newer), --dsn
mysql://USER:PASSWORD@HOST:PORT/, where the user may create a database: the same.
redis needs that of a Redis (7 or newer), --dsn redis://HOST:PORT/0; all its keys
begin with holdfast-drill-NUMBER, and it removes them. An address with a password
belongs in the environment variable HOLDFAST_DSN, since arguments can be read by
others. s3 needs the address of a bucket,
--endpoint http://HOST:PORT/BUCKET, and its keys in AWS_ACCESS_KEY_ID and
AWS_SECRET_ACCESS_KEY; all keys of the drill's objects begin with
holdfast-drill-NUMBER, and it removes them.

With --nodes 3 (5, 7) the lock service is a cluster of that many processes, and
a last act compares the states of all of them. With --kill-leader the one that
leads is killed by SIGKILL in the middle of the disaster: A is paused and holds
the lock, and B waits in its queue. The others elect a leader that has never
heard of A by itself. It must know A's token and B's place, wait out A's lease,
and give B a higher token, and the gate must refuse A. At the end the dead node
is started again, must catch up to the same state, and then leads and hands out
the next token.

With --engine ADDRESS, or HOLDFAST_ENGINE, the workers use a lock system that you
run already; see 'holdfast run --help'. Take one for tests. The drill's lock has a
name of its own there, holdfast-drill-NUMBER/invoices, and what was made is removed
as far as the system lets it. The two on Redis have no fencing tokens: there only
the story without fencing can be played.

At its end, when it is interrupted, when the reader of its output leaves, and
also when it is ended by kill -9, no process is left and everything is removed.
For the last of these it starts a sweeper: a process that waits for the drill's
end and then removes holdfast-drill-* from the directory for temporary files
(TMPDIR, else /tmp).

`

// New returns the drill command.
func New() *cobra.Command {
	var o drillFlags
	cmd := &cobra.Command{
		Use:   "drill",
		Short: "Stage the disaster: a paused holder writes after its lease ran out",
		Long:  drillHelp + drillExitTable,
		Example: "  holdfast drill\n  holdfast drill --fencing on --ttl 1s\n  holdfast drill --gate file\n" +
			"  holdfast drill --nodes 3 --kill-leader\n" +
			"  holdfast drill --gate postgres --dsn postgres://me@localhost/test\n  holdfast drill --gate redis --dsn redis://localhost:6379/0\n" +
			"  holdfast drill --engine etcd://localhost:2379\n  holdfast drill -o json | jq .text",
		Args: flags.ExactArgs(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if drillDSN[o.gate] != "" && o.dsn == "" {
				o.dsn = os.Getenv(stage.DSNVariable)
			}
			if o.gate == gateS3 && o.bucket == "" {
				o.bucket = os.Getenv(stage.EndpointVariable)
			}
			var err error
			if o.engine, err = drillEngine(cmd); err != nil {
				return err
			}
			if err := o.validate(); err != nil {
				return err
			}
			ctx, end, stop := interrupt.NotifyWithCode(cmd.Context())
			defer stop()
			err = runDrill(ctx, o, newReporter(interrupt.CancelWriter{Writer: cmd.OutOrStdout(), Cancel: end}, o.output == "json"))
			if why := context.Cause(ctx); why != nil && !errors.Is(err, why) {
				err = errors.Join(why, err)
			}
			return err
		},
	}
	o.register(cmd.Flags())
	remote.AddEngineFlag(cmd)
	remote.AddTLSFlags(cmd)
	return cmd
}

func (o *drillFlags) register(f *pflag.FlagSet) {
	o.fencing, o.ttl, o.gate, o.output = "both", 2*time.Second, gateSQLite, flags.FormatText
	f.Var(flags.Choice(&o.fencing, "off", "on", "both"), "fencing", "which story: off, on, or both: first off, then on")
	f.Var(flags.Duration(&o.ttl, drillMinTTL, drillMaxTTL), "ttl", fmt.Sprintf("the workers' session TTL, %v to %v; scales the whole drill; with --kill-leader A's only, and B's is %v", drillMinTTL, drillMaxTTL, drillWaiterTTL))
	f.Var(flags.Choice(&o.gate, gateSQLite, gatePostgres, gateMariaDB, gateRedis, gateFile, gateHTTP, gateS3), "gate", "the ledger and its gate")
	f.StringVar(&o.dsn, "dsn", "", "the database, for --gate postgres: postgres://user@host/database or host=… dbname=…; for --gate mariadb: mysql://user:password@host:port/; for --gate redis: redis://user:password@host:6379/0")
	f.StringVar(&o.bucket, "endpoint", "", "the bucket, for --gate s3: http://HOST:PORT/BUCKET")
	o.nodes = 1
	f.Var(flags.Int(&o.nodes, 1, 7), "nodes", "nodes of the lock service: 1 in the drill's own process; 3, 5 or 7, each a process")
	flags.AddBool(f, &o.killLeader, "kill-leader", "kill the node that leads, with SIGKILL, while A is paused and B waits; start it again at the end")
	f.StringVar(&o.a, "a", "invoice 4711: 100 EUR", "the value that worker A writes")
	f.StringVar(&o.b, "b", "invoice 4711: 250 EUR", "the value that worker B writes")
	f.VarP(flags.Choice(&o.output, flags.FormatText, flags.FormatJSON), "output", "o", "what to print; json: one object an event")
}

func (o drillFlags) validate() error {
	for flag, value := range map[string]string{"--a": o.a, "--b": o.b} {
		if err := stage.CheckValue(value); err != nil {
			return exit.Usagef("%s: %v", flag, err)
		}
	}
	if o.a == o.b {
		return exit.Usagef("--a and --b are both %q: give the workers different values, or nobody could tell whose write survived", o.a)
	}
	switch {
	case o.fencing == "on" && o.engine != nil && !o.engine.Fenced:
		return exit.Usagef("--fencing on: %s has no fencing tokens, so no gate could tell a late write from a right one; leave --fencing out, or use another --engine", o.engine.Name)
	case o.nodes%2 == 0:
		return exit.Usagef("--nodes %d: want 1, 3, 5 or 7: one more than an odd number outlives no more failures", o.nodes)
	case o.killLeader && o.nodes == 1:
		return exit.Usagef("--kill-leader with --nodes 1 would leave no lock service: want --nodes 3, 5 or 7, of which most go on")
	}
	return o.validatePlace()
}

// validatePlace checks the flags that say where the ledger is.
func (o drillFlags) validatePlace() error {
	switch {
	case drillDSN[o.gate] == "" && o.dsn != "":
		return exit.Usagef("--dsn is for --gate postgres, mariadb and redis, and the gate is %s", o.gate)
	case o.gate != gateS3 && o.bucket != "":
		return exit.Usagef("--endpoint is for --gate s3, and the gate is %s", o.gate)
	case drillDSN[o.gate] != "" && o.dsn == "":
		return exit.Usagef("--gate %s needs the address of a server for tests: --dsn %s, or HOLDFAST_DSN", o.gate, drillDSN[o.gate])
	case o.gate == gateS3 && o.bucket == "":
		return exit.Usagef("--gate s3 needs the address of a bucket: --endpoint http://HOST:PORT/BUCKET, or %s", stage.EndpointVariable)
	case o.gate == gatePostgres:
		if err := stage.CheckDSN(o.dsn); err != nil {
			return exit.Usagef("--dsn: %v", err)
		}
	case o.gate == gateMariaDB:
		if _, err := stage.ParseMariaDB(o.dsn); err != nil {
			return exit.Usagef("--dsn: %v", err)
		}
	case o.gate == gateRedis:
		if err := stage.CheckRedis(o.dsn); err != nil {
			return exit.Usagef("--dsn: %v", err)
		}
	case o.gate == gateS3:
		if err := stage.CheckEndpoint(o.bucket); err != nil {
			return exit.Usagef("--endpoint %v", err)
		}
	}
	return nil
}

// runDrill starts the service, runs the scenarios and cleans up.
func runDrill(ctx context.Context, o drillFlags, out *reporter) (err error) {
	// Workers and sweeper find the ledger's address there.
	for variable, value := range map[string]string{stage.DSNVariable: o.dsn, stage.EndpointVariable: o.bucket} {
		if err := setOrUnset(variable, value); err != nil {
			return fmt.Errorf("drill: %w", err)
		}
	}
	dir, sweeper, err := stagecmd.TempDir("drill")
	if err != nil {
		return fmt.Errorf("drill: %w", err)
	}
	defer func() { err = errors.Join(err, sweeper.Close()) }()
	worker, err := stagecmd.SelfCommand(stagecmd.WorkerCommand)
	if err != nil {
		return fmt.Errorf("drill: %w", err)
	}
	play := scenario{flags: o, dir: dir, lock: o.lockIn(dir), worker: worker, out: out}
	out.opening(o, play.lock)
	stop, err := play.findLocks(ctx)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, stop()) }()
	holds := true
	for _, fencing := range o.fencingModes() {
		s := play
		s.fencing = fencing
		ok, err := s.play(ctx)
		if err != nil {
			return fmt.Errorf("drill: %w", err)
		}
		holds = holds && ok
	}
	out.closing(o, holds)
	if !holds {
		return errUnexpected
	}
	return nil
}

// findLocks connects to the engine or starts a service.
func (s *scenario) findLocks(ctx context.Context) (stop func() error, err error) {
	if engine := s.flags.engine; engine != nil {
		if err := tryEngine(ctx, s.flags, s.dir); err != nil {
			return nil, err
		}
		s.out.engine(engine)
		return func() error { return stagecmd.ClearEngine(ctx, engine, s.dir) }, nil
	}
	addrs, nodes, halt, err := drillService(ctx, s.flags, s.dir, s.out)
	if err != nil {
		return nil, fmt.Errorf("drill: starting the lock service: %w", err)
	}
	watcher, err := cluster.Dial(ctx, addrs, nil)
	if err != nil {
		return nil, errors.Join(fmt.Errorf("drill: %w", err), halt())
	}
	s.addr, s.nodes, s.watcher = addrs, nodes, watcher
	return func() error {
		_ = watcher.Close(context.WithoutCancel(ctx))
		return halt()
	}, nil
}

func setOrUnset(variable, value string) error {
	if value == "" {
		return os.Unsetenv(variable)
	}
	return os.Setenv(variable, value)
}

// drillService starts an in-process server or a cluster of processes.
func drillService(ctx context.Context, o drillFlags, dir string, out *reporter) (addrs string, nodes *drillCluster, stop func() error, err error) {
	if o.nodes > 1 {
		nodes, err := bootstrapCluster(ctx, o.nodes, dir)
		if err != nil {
			return "", nil, nil, err
		}
		stop := func() error { nodes.kill(); return nil }
		lead, term, err := nodes.leader(ctx, 0)
		if err != nil {
			return "", nil, nil, errors.Join(err, stop())
		}
		out.nodes(nodes, lead, term)
		return nodes.endpoints(), nodes, stop, nil
	}
	srv, err := server.Start(ctx, server.Config{
		Listen: "127.0.0.1:0", Dir: filepath.Join(dir, "service"), Logger: slog.New(slog.DiscardHandler),
	})
	if err != nil {
		return "", nil, nil, err
	}
	out.service(srv.Addr())
	return srv.Addr(), nil, func() error {
		stopCtx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 10*time.Second)
		defer cancel()
		return srv.Stop(stopCtx)
	}, nil
}

// fencingModes returns the fencing setting of each scenario to run.
func (o drillFlags) fencingModes() []bool {
	switch {
	case o.fencing == "off", o.engine != nil && !o.engine.Fenced:
		return []bool{false}
	case o.fencing == "on":
		return []bool{true}
	}
	return []bool{false, true}
}

const drillExitTable = `Exit codes:
  0        what happened is what the theory says
  1        it is not, or the drill could not be played; stderr says why
  64       bad usage: flags
  69       the lock system of --engine does not answer
  128+n    ended by signal n`
