package mysqlfence

import (
	"context"
	"database/sql"
	_ "embed"
	"errors"
	"fmt"
	"time"

	"holdfast/cmd/internal/cli/gateopen"
	"holdfast/fence"
	"holdfast/gate/sqlgate"
	"holdfast/internal/mysqlsetup"
)

var (
	//go:embed sql/gate_state.sql
	gateStateSQL string
	//go:embed sql/arm_definer.sql
	armDefinerSQL string
	//go:embed sql/arm_grants.sql
	armGrantsSQL string
)

const (
	// upgradeTime limits the upgrade of a gate that works without it. A paused holder can block that.
	upgradeTime = 5 * time.Second

	lockedByBackup = "a backup or another session that has locked the gate's tables"
)

// A gate is an open gate, whose user closes db.
type gate struct {
	*sqlgate.MySQL
	db       *sql.DB
	database string
}

// mustWait returns the error for an obstacle that goes away by itself.
func mustWait(token fence.Token, obstacle string) error {
	return &fence.UndrainedError{Gate: "mysql", Offered: token, By: obstacle, Err: mysqlsetup.Passing.Wrap(errors.New("the gate is not ready: try again"))}
}

// Arm arms the gate, after it has installed it if necessary. Repeat it after [fence.ErrUndrained].
func (d *Database) Arm(ctx context.Context, token fence.Token) error {
	d.Close()
	g, err := d.openGate(ctx, token)
	if err != nil {
		return err
	}
	defer g.db.Close()
	if err := d.checkRestored(ctx, g, token); err != nil {
		return g.explainTimeout(ctx, token, err)
	}
	if err := g.Arm(ctx, token); err != nil {
		return d.advise(err)
	}
	g.db.SetMaxIdleConns(0) // the user may have a connection limit
	d.recorder = recorder{config: d.config, gate: mysqlsetup.Quote(g.database), token: token}
	err = d.recorder.withMutex(d.recorder.reconnect)
	if isLocked(err) {
		return mustWait(token, lockedByBackup)
	}
	return err
}

// advise adds what the gate cannot know to its description of an obstacle.
func (d *Database) advise(err error) error {
	blocked, ok := errors.AsType[*fence.UndrainedError](err)
	switch {
	case !ok:
	case mysqlsetup.ObstacleOf(err) == mysqlsetup.Hidden:
		// MySQL never ends a TLS handshake that has stalled, so this one may not go away by itself.
		blocked.By += " (ending it needs CONNECTION_ADMIN, or the end of the earlier holdfast run)"
		blocked.Err = mysqlsetup.Denied.Wrap(errors.New("the server has refused to end it"))
	case d.restoredBefore == blocked.Offered:
		blocked.By += " (a run that restored the gate has no records)"
	}
	return err
}

// explainTimeout turns a timeout behind a backup's locks into a reason to try again.
func (g *gate) explainTimeout(ctx context.Context, token fence.Token, err error) error {
	if !errors.Is(err, context.DeadlineExceeded) && !isLocked(err) {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, sqlgate.DefaultBound)
	defer cancel()
	if _, probeErr := g.db.ExecContext(ctx, fmt.Sprintf(probeLockSQL, mysqlsetup.Quote(g.database))); isLocked(probeErr) {
		return mustWait(token, lockedByBackup)
	}
	return err
}

// rearm arms a gate that the command has replaced, perhaps with a dump of another domain.
func (d *Database) rearm(ctx context.Context, token fence.Token) error {
	g, err := d.openGate(ctx, token)
	if err != nil {
		return err
	}
	defer g.db.Close()
	state, err := g.Show(ctx)
	if err != nil {
		return err
	}
	if state.Active == token.Domain || state.Active == (fence.Domain{}) {
		return g.Arm(ctx, token)
	}
	return g.Move(ctx, fence.Move{From: state.Active, Expected: state.Tokens(state.Active), To: token.Domain, Token: token})
}

func (d *Database) openGate(ctx context.Context, token fence.Token) (*gate, error) {
	db, name, err := gateopen.ConnectMySQL(ctx, d.config, true)
	if err != nil {
		return nil, err
	}
	g := &gate{db: db, database: name}
	err = d.install(ctx, db, name)
	if err == nil {
		config := sqlgate.Config{Lock: token.Lock, Name: "mysql", Bound: sqlgate.DefaultBound, Logger: gateopen.DiscardLogger()}
		g.MySQL, err = sqlgate.NewMySQL(ctx, db, config)
	}
	if err != nil {
		defer db.Close()
		return nil, g.explainTimeout(ctx, token, err)
	}
	outliveCreation(ctx, db)
	return g, nil
}

// install installs, repairs or upgrades the gate in the named database, if necessary.
func (d *Database) install(ctx context.Context, db *sql.DB, name string) error {
	var exists, isUsable, isCurrent, hasSecond bool
	if err := db.QueryRowContext(ctx, gateStateSQL).Scan(&exists, &isUsable, &isCurrent, &hasSecond); err != nil {
		return err
	}
	if hasSecond {
		d.Report(fmt.Sprintf("warning: both %q and %q have a gate, and the holders of one do not fence those of the other; this run uses the first", name, name+mysqlsetup.Suffix))
	}
	if isUsable {
		if !isCurrent && !d.staysOutdated {
			d.upgrade(ctx, db, name)
		}
		return nil
	}
	// A user without EXECUTE sees no procedures.
	if _, err := db.ExecContext(ctx, "CALL holdfast_check(FALSE)"); hasNumber(err, procedureDenied) {
		return fmt.Errorf("this user needs EXECUTE on database %q: %w", name, err)
	}
	if err := sqlgate.InstallMySQL(ctx, db); err != nil {
		return fmt.Errorf("the gate in database %q is missing or outdated: %w", name, err)
	}
	d.Report(fmt.Sprintf("installed the missing or outdated gate in database %q, so an earlier holder's connections may remain", name))
	if !exists && name == d.config.DBName {
		d.Report(mysqlsetup.BackupNotice(name))
	}
	return nil
}

// upgrade only warns if it fails, because the job's user needs no right to install.
func (d *Database) upgrade(ctx context.Context, db *sql.DB, name string) {
	ctx, cancel := context.WithTimeout(ctx, upgradeTime)
	defer cancel()
	if mayLoseGrants(ctx, db) || sqlgate.InstallMySQL(ctx, db) != nil {
		d.staysOutdated = true
		d.Report(fmt.Sprintf("warning: the gate in database %q is outdated, and can miss a statement of a run that was killed during a backup or restore; its owner should run 'holdfast gate sql install', and repeat any grants on single procedures", name))
		return
	}
	d.Report(fmt.Sprintf("upgraded the gate in database %q; on MySQL, repeat any grants on the procedure holdfast_arm", name))
}

// mayLoseGrants reports whether an upgrade could lock other users out. MySQL must drop a procedure
// to replace it, and its grants go with it.
func mayLoseGrants(ctx context.Context, db *sql.DB) bool {
	var isMariaDB, isOwn, hasGrants bool
	if err := db.QueryRowContext(ctx, armDefinerSQL).Scan(&isMariaDB, &isOwn); err != nil || isMariaDB {
		return false // without the procedure, there is no grant to lose
	}
	if err := db.QueryRowContext(ctx, armGrantsSQL).Scan(&hasGrants); err != nil {
		return !isOwn // nothing shows that another user has one
	}
	return hasGrants
}
