// Package enginecmd implements "holdfast engine".
package enginecmd

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"holdfast/cmd/internal/cli/diag"
	"holdfast/cmd/internal/cli/exit"
	"holdfast/cmd/internal/cli/flags"
	"holdfast/cmd/internal/cli/output"
	"holdfast/cmd/internal/cli/remote"
	"holdfast/cmd/internal/foreign"
	"holdfast/engine/pglock"
	"holdfast/gate/sqlgate"
	"holdfast/internal/base/sleep"
	"holdfast/internal/driver"
	"holdfast/internal/engine/pgruns"
)

// maxRoleBytes is the length of PostgreSQL's longest identifier.
const maxRoleBytes = 63

// waitInterval is the pause between two attempts under --wait.
const waitInterval = time.Second

const installHelp = `Installs or upgrades the tables and functions with which PostgreSQL keeps locks and
jobs, in one transaction. Jobs may run meanwhile. Run it before you upgrade the
clients, as the role that owns those tables. If another role owns them, the
command changes nothing and prints what that role must run.

An engine of 0.15 or earlier is migrated, and those releases can then no longer
use it. Stop all their programs first, including idle ones, and dump the database.
While one holds or awaits a lock, the command changes nothing and names it. --wait
waits until none does, as when the lease of a dead one has ended.

It also upgrades the schema's gate. With --job-role it adds the gate that
'holdfast run --fence' needs, if the database has none.

The roles must exist. Repeat a flag to name several. No right is taken away, and
no function of a later release is replaced.

Exit codes:
  0        success
  1        refused or failed; see stderr
  64       invalid flags, or no such role
  69       the database is not reachable
  75       old programs use the engine, or its tables are locked or being
           restored; try again later`

// New returns the engine command.
func New() *cobra.Command {
	return flags.Group("engine", "Install or upgrade the PostgreSQL engine", installCmd())
}

type installOptions struct {
	pgruns.UpgradeOptions
	schema string
	print  bool
	wait   time.Duration
}

func installCmd() *cobra.Command {
	var o installOptions
	cmd := &cobra.Command{
		Use:   "install [--job-role ROLE] [--read-role ROLE]",
		Short: "Install or upgrade the engine in a database, and grant rights on it",
		Long:  installHelp,
		Example: "  holdfast engine install --engine postgres://owner@localhost/shop\n" +
			"  holdfast engine install --job-role app --read-role monitor --read-role backup\n" +
			"  holdfast engine install --job-role app --print >holdfast.sql",
		Args: flags.ExactArgs(),
		RunE: func(cmd *cobra.Command, _ []string) error { return o.run(cmd) },
	}
	f := cmd.Flags()
	f.String("engine", "", "`address` of the PostgreSQL database, as the owner of the engine's tables (default $"+flags.EnvEngine+")")
	f.StringArrayVar(&o.JobRoles, "job-role", nil, "give this `ROLE` the rights to take locks, and to run and control jobs")
	f.StringArrayVar(&o.ReadRoles, "read-role", nil, "give this `ROLE` the rights to monitor jobs, and to dump the engine's schema")
	f.StringVar(&o.schema, "schema", pglock.DefaultSchema, "the schema of the engine's tables; only Go programs can use another one")
	flags.AddBool(f, &o.print, "print", "print the SQL for a migration, without connecting")
	f.Var(flags.Duration(&o.wait, 0, 24*time.Hour), "wait",
		"how long to wait while programs of 0.15 or earlier hold or await locks")
	remote.AddTLSFlags(cmd)
	return cmd
}

func (o *installOptions) run(cmd *cobra.Command) (err error) {
	for _, role := range slices.Concat(o.JobRoles, o.ReadRoles) {
		if role == "" || len(role) > maxRoleBytes || !utf8.ValidString(role) {
			return exit.Usagef("invalid role %.80q: want a name of 1 to %d bytes in UTF-8", role, maxRoleBytes)
		}
	}
	// The gate accepts the same names as the engine, except that it has a default for the empty one.
	o.Gate, err = sqlgate.InstallSQL(sqlgate.Config{Schema: o.schema})
	if err != nil || o.schema == "" {
		return exit.Usagef("--schema: want 1 to 63 characters from a-z, 0-9 and _, not starting with a digit or pg_")
	}
	if o.print && o.wait > 0 {
		return exit.Usagef("--wait cannot be used with --print, because the printed SQL does not wait")
	}
	if o.print {
		_, err := fmt.Fprint(cmd.OutOrStdout(), pgruns.UpgradeSQL(o.schema, o.UpgradeOptions))
		return err
	}
	system, err := selectDatabase(cmd)
	if err != nil {
		return err
	}
	system.NotifyOfWarnings()
	var result string
	err = system.WithRuns(func(store pgruns.Store) (err error) {
		store.Schema = o.schema
		result, err = o.install(cmd, store)
		return err
	})
	// Only a failure of the database has a cause. A refusal says all that there is to say.
	if e, ok := errors.AsType[*driver.Error](err); ok && e.Err != nil {
		return remote.EngineError(system, err)
	} else if err != nil {
		return exit.Explain(err)
	}
	return o.report(cmd, system, result)
}

// install returns what has become of the engine, for the report.
func (o *installOptions) install(cmd *cobra.Command, store pgruns.Store) (result string, _ error) {
	ctx := cmd.Context()
	before, err := store.Fingerprint(ctx)
	if err != nil {
		return "", err
	}
	wasOld, err := store.IsOld(ctx)
	if err != nil {
		return "", err
	}
	if err := o.upgradeWhenIdle(cmd, store); err != nil {
		return "", err
	}
	if wasOld {
		return "was migrated", nil
	}
	if before == "" {
		return "was installed", nil
	}
	after, err := store.Fingerprint(ctx)
	if after != before {
		return "was upgraded", err
	}
	return "was already up to date", err
}

// upgradeWhenIdle repeats the upgrade until no old program refuses it, or the wait ends.
func (o *installOptions) upgradeWhenIdle(cmd *cobra.Command, store pgruns.Store) error {
	say := diag.Printer(cmd)
	deadline := time.Now().Add(o.wait)
	for isFirst := true; ; isFirst = false {
		err := store.Upgrade(cmd.Context(), o.UpgradeOptions)
		refusal, isRefused := errors.AsType[*pgruns.OldClientsError](err)
		if !isRefused {
			return err
		}
		left := time.Until(deadline)
		if isFirst || left <= 0 {
			for line := range strings.SplitSeq(refusal.Users, "\n") {
				say("%s", line)
			}
		}
		if left <= 0 {
			return err
		}
		if isFirst {
			say("waiting up to %s for these programs of 0.15 or earlier", o.wait)
		}
		if !sleep.For(cmd.Context(), min(left, waitInterval)) {
			return err
		}
	}
}

func selectDatabase(cmd *cobra.Command) (*foreign.System, error) {
	secure, err := remote.TLSConfig(cmd, diag.Printer(cmd))
	if err != nil {
		return nil, err
	}
	system, err := remote.Engine(cmd, secure)
	switch {
	case err != nil:
		return nil, err
	case system == nil:
		return nil, exit.Usagef("no database is named: give --engine postgres://user@host/database, set %s, or use --print", flags.EnvEngine)
	case !system.KeepsRuns:
		return nil, exit.Usagef("--engine or %s names %s, but only PostgreSQL needs an installation", flags.EnvEngine, system.Name)
	}
	return system, nil
}

func (o *installOptions) report(cmd *cobra.Command, system *foreign.System, result string) error {
	text := fmt.Sprintf("the engine in schema %s of %s %s\n", o.schema, system, result)
	for _, role := range o.JobRoles {
		text += fmt.Sprintf("role %s can run jobs\n", output.Quote(role))
	}
	for _, role := range o.ReadRoles {
		text += fmt.Sprintf("role %s can monitor jobs, and dump the schema %s\n", output.Quote(role), o.schema)
	}
	_, err := fmt.Fprint(cmd.OutOrStdout(), text)
	return err
}
