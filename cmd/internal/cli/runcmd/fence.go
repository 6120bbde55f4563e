package runcmd

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"holdfast"
	"holdfast/cmd/internal/cli/exit"
	"holdfast/cmd/internal/cli/gateopen"
	"holdfast/cmd/internal/cli/output"
	"holdfast/cmd/internal/cli/pgrelay"
	"holdfast/cmd/internal/cli/remote"
	"holdfast/cmd/internal/cli/supervise"
	"holdfast/fence"
	"holdfast/gate/sqlgate"
	"holdfast/gate/sqlgate/pgxgate"
	"holdfast/internal/lazyregexp"
)

// A fencedDatabase is the database of one --fence.
type fencedDatabase struct {
	variable string
	target   *pgrelay.Target
	gate     gateopen.PostgresGate
	options  sqlgate.JoinOptions
	firstUse bool // the database had no gate
}

var variableName = lazyregexp.New(`^[A-Za-z_][\w.-]*$`)

// openFenced opens the gates of --fence. The caller calls closeFenced, also after an error.
func (j *job) openFenced(ctx context.Context, f *jobFlags, c gateopen.Config) error {
	switch {
	case f.trustProxy && len(f.fence) == 0:
		return exit.Usagef("--trust-proxy needs --fence")
	case len(f.fence) > 0 && j.system != nil && !j.system.Fenced:
		return exit.Usagef("--fence: %s has no fencing tokens; use etcd, ZooKeeper, PostgreSQL or 'holdfast serve'", j.system.Name)
	}
	var databases []*fencedDatabase
	for _, variable := range slices.Compact(slices.Sorted(slices.Values(f.fence))) {
		if !variableName().MatchString(variable) {
			// The argument is probably the URL itself, with its password.
			return exit.Usagef("--fence takes the name of an environment variable, not its value: write --fence DATABASE_URL, without $")
		}
		target, err := pgrelay.Lookup(variable)
		if err != nil {
			return exit.Usagef("--fence %s: %w", variable, err)
		}
		j.warnIfExpanded(variable)
		databases = append(databases, &fencedDatabase{variable: variable, target: target, options: sqlgate.JoinOptions{TrustProxy: f.trustProxy}})
	}
	for _, d := range databases {
		if err := d.open(ctx, c); err != nil {
			return fmt.Errorf("--fence %s: %w", d.variable, err)
		}
		j.fenced = append(j.fenced, d)
		if d.firstUse {
			j.warnAboutBackupRoles(ctx, d)
		}
	}
	return nil
}

// warnIfExpanded reports an address that the caller's shell has put into the command line.
func (j *job) warnIfExpanded(variable string) {
	url := os.Getenv(variable)
	if strings.Contains(url, "://") && slices.ContainsFunc(j.argv, func(arg string) bool { return strings.Contains(arg, url) }) {
		j.stderr.Printf(`warning: an argument has the database's direct address, which is not fenced; let the command expand it: sh -c 'PROGRAM "$%s"'`, variable)
	}
}

// warnAboutBackupRoles names the roles that can read every table except those of a new gate.
func (j *job) warnAboutBackupRoles(ctx context.Context, d *fencedDatabase) {
	ctx, cancel := context.WithTimeout(ctx, remote.CallTimeout)
	defer cancel()
	db := d.gate.Database
	var roles string
	err := db.DB.QueryRowContext(ctx, `SELECT coalesce(string_agg(quote_ident(rolname), ', '), '') FROM pg_roles r
WHERE rolcanlogin AND NOT has_schema_privilege(r.oid, $1::text, 'USAGE')
AND (SELECT bool_and(has_table_privilege(r.oid, relid, 'SELECT')) FROM pg_stat_user_tables WHERE schemaname <> $1::text)`, db.Schema).Scan(&roles)
	if err == nil && roles != "" {
		j.stderr.Printf("warning: --fence %s installed the gate in schema %s, so pg_dump now fails for %s; grant a backup role USAGE on that schema and SELECT on its tables",
			d.variable, pgx.Identifier{db.Schema}.Sanitize(), output.Printable(roles))
	}
}

func (j *job) closeFenced() {
	for _, d := range j.fenced {
		d.gate.Database.DB.Close()
	}
}

// open finds the mistakes that need no token, so that a standby candidate does not learn of
// them at its first failover.
func (d *fencedDatabase) open(ctx context.Context, c gateopen.Config) (err error) {
	if err := d.checkDirect(ctx); err != nil {
		return err
	}
	c.Place = d.target.DSN()
	if d.gate, err = gateopen.OpenPostgres(ctx, c); err != nil {
		const insufficientPrivilege = "42501"
		if refused, ok := errors.AsType[*pgconn.PgError](err); ok && refused.Code == insufficientPrivilege {
			return fmt.Errorf("%s; the database's owner must run 'holdfast gate sql install', and grant this role %s", refused.Message, neededRights)
		}
		return err
	}
	if err := d.checkInstalled(ctx); err != nil {
		return errors.Join(err, d.gate.Database.DB.Close())
	}
	d.gate.Database.DB.SetConnMaxIdleTime(time.Second) // the wait for the lock may take days
	return nil
}

const neededRights = "USAGE on the gate's schema, SELECT, INSERT, UPDATE and DELETE on all its tables, and EXECUTE on all its routines"

// checkDirect comes before the gate is opened, which can fail behind a pooler in less clear ways.
func (d *fencedDatabase) checkDirect(ctx context.Context) error {
	conn, err := d.target.Connect(ctx)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, remote.CallTimeout)
	defer cancel()
	defer conn.Close(ctx)
	results, err := conn.Exec(ctx, fmt.Sprintf("SELECT pg_backend_pid() = %d, EXISTS (SELECT FROM pg_class WHERE relname = 'holdfast_gate')", conn.PID())).ReadAll()
	if err != nil {
		return err
	}
	row := results[0].Rows[0]
	d.firstUse = string(row[1]) == "f"
	if !d.options.TrustProxy && string(row[0]) == "f" {
		return errors.New("the address leads to a connection pooler, which shares sessions between clients; use the database's direct address or fenced blocks, or --trust-proxy if it gives each client a session of its own")
	}
	return nil
}

func (d *fencedDatabase) checkInstalled(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, remote.CallTimeout)
	defer cancel()
	db := d.gate.Database
	var installed, allowed bool
	err := db.DB.QueryRowContext(ctx, `SELECT to_regproc($1) IS NOT NULL,
coalesce(has_function_privilege(to_regproc($1), 'EXECUTE') AND has_table_privilege(to_regclass($2), 'INSERT'), false)`,
		db.Name("holdfast_join"), db.Name("holdfast_join_session")).Scan(&installed, &allowed)
	schema := pgx.Identifier{db.Schema}.Sanitize()
	switch {
	case err != nil:
		return err
	case !installed:
		return fmt.Errorf("the gate in schema %s is outdated; its owner must run 'holdfast gate sql install'", schema)
	case !allowed:
		return fmt.Errorf("permission denied for the gate in schema %s; grant this role %s", schema, neededRights)
	}
	return nil
}

// tryJoin checks that the command's connections will be able to join an armed token.
func (d *fencedDatabase) tryJoin(ctx context.Context, token fence.Token) error {
	d.gate.Database.DB.SetMaxIdleConns(0) // the role may have a connection limit
	conn, err := d.target.Connect(ctx)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, remote.CallTimeout)
	defer cancel()
	defer conn.Close(ctx)
	if err := pgxgate.Join(ctx, d.gate.Postgres, conn, token, d.options); err != nil {
		return err
	}
	return pgxgate.Leave(ctx, d.gate.Postgres, conn, token)
}

// runFenced runs c behind a relay for each --fence.
func (j *job) runFenced(lock heldLock, c supervise.Command) (end supervise.Result) {
	secret := rand.Text()
	for _, d := range j.fenced {
		token := lock.(*holdfast.Grant).Token()
		report := func(problem string) { j.stderr.Printf("--fence %s: %s", d.variable, output.Printable(problem)) }
		relay, err := pgrelay.Start(pgrelay.Config{
			Target: d.target, Secret: secret, Report: report,
			Join: func(ctx context.Context, conn *pgconn.PgConn) error {
				return pgxgate.Join(ctx, d.gate.Postgres, conn, token, d.options)
			},
		})
		if err != nil {
			return supervise.Result{Err: fmt.Errorf("--fence %s: %w", d.variable, err)}
		}
		defer func() {
			if unfinished := relay.Close(); unfinished > 0 {
				report(d.endSessions(token))
			}
			if end.Err == nil && !relay.Used() {
				report("nothing connected through the relay, so the command was not fenced; it must read the database's address from this variable")
			}
		}()
		c.Env = relay.Environ(c.Env)
	}
	return supervise.Run(c)
}

// endSessions ends what the command left running in the database, and describes the result.
func (d *fencedDatabase) endSessions(token fence.Token) string {
	const outlived = "a database session outlived the command, and "
	const left = outlived + "is left to the next holder"
	if token.Mode == fence.Shared {
		return left // other holders have joined the same token
	}
	ctx, cancel := context.WithTimeout(context.Background(), remote.CallTimeout)
	defer cancel()
	err := d.gate.Evict(ctx, token, nil)
	if blocked, ok := errors.AsType[*fence.UndrainedError](err); ok {
		return left + ": " + blocked.By
	}
	if err != nil {
		return left + ": " + err.Error()
	}
	return outlived + "was ended"
}
