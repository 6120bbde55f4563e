package mysqlfence

import (
	"context"
	"database/sql"
	_ "embed"
	"errors"
	"fmt"
	"time"

	"holdfast/cmd/internal/cli/gateopen"
	"holdfast/gate/sqlgate"
	"holdfast/internal/mysqlsetup"
)

var (
	//go:embed sql/gate_state.sql
	gateStateSQL string
	//go:embed sql/arm_definer.sql
	armDefinerSQL string
)

// reinstallTime limits the install over a gate that works without it. A paused holder can block that.
const reinstallTime = 15 * time.Second

// A gateLevel says what a gate's procedures can do.
type gateLevel int

const (
	unusable      gateLevel = iota // for a relay
	hasRelays                      // since release 0.7.0
	hasSuspects                    // since 0.8.0
	readsPromises                  // since 0.9.0
)

type gateState struct {
	level             gateLevel
	exists, hasSecond bool
}

func inspectGate(ctx context.Context, db *sql.DB) (s gateState, err error) {
	conn, err := db.Conn(ctx)
	if err != nil {
		return s, err
	}
	defer conn.Close()
	var isUsable, knowsSuspects bool
	err = conn.QueryRowContext(ctx, gateStateSQL).Scan(&s.exists, &isUsable, &knowsSuspects, &s.hasSecond)
	switch {
	case err != nil || !isUsable:
	case !knowsSuspects:
		s.level = hasRelays
	case !mysqlsetup.ReadsPromises(ctx, conn, "holdfast_arm"):
		s.level = hasSuspects
	default:
		s.level = readsPromises
	}
	return s, err
}

// install installs the gate in the named database if it is missing or unusable. It upgrades none that
// works: on MySQL that would fail other clients' calls, and a new definer can fail the owner's backup.
func (d *Database) install(ctx context.Context, db *sql.DB, name string) error {
	state, err := inspectGate(ctx, db)
	if err != nil {
		return err
	}
	if state.hasSecond {
		d.Report(fmt.Sprintf("warning: both %q and %q have a gate, and the holders of one do not fence those of the other; this run uses the first", name, name+mysqlsetup.Suffix))
	}
	if state.level == hasRelays && d.level != hasRelays {
		d.Report(fmt.Sprintf("warning: the gate in database %q is outdated, and can miss a statement of a run that was killed during a backup or restore; its owner should run 'holdfast gate sql install', and repeat any grants on single procedures", name))
	}
	if state.level != unusable {
		d.level = state.level
		return nil
	}
	// A user without EXECUTE sees no procedures.
	if _, err := db.ExecContext(ctx, "CALL holdfast_check(FALSE)"); hasNumber(err, procedureDenied) {
		return fmt.Errorf("this user needs EXECUTE on database %q: %w", name, err)
	}
	if err := sqlgate.InstallMySQL(ctx, db); err != nil {
		return fmt.Errorf("the gate in database %q is missing or outdated: %w", name, err)
	}
	d.level = readsPromises
	d.Report(fmt.Sprintf("installed the missing or outdated gate in database %q, so an earlier holder's connections may remain", name))
	if !state.exists && name == d.config.DBName {
		d.Report(mysqlsetup.BackupNotice(name))
	}
	return nil
}

// undoDowngrade installs the gate again if the command has put an older release's procedures into
// it, as a migration with that release's script does. If it cannot look, the next run does.
func (d *Database) undoDowngrade(before gateLevel) {
	ctx, cancel := context.WithTimeout(context.Background(), reinstallTime)
	defer cancel()
	name := d.recorder.database
	db := gateopen.MySQLPool(d.config, name)
	defer db.Close()
	state, err := inspectGate(ctx, db)
	if err != nil || state.level >= before {
		return
	}
	// Another user's procedure is no sign of the command's work, and should keep its definer.
	var isOwn bool
	err = db.QueryRowContext(ctx, armDefinerSQL).Scan(&isOwn)
	if err == nil && !isOwn {
		err = errors.New("they belong to another user")
	}
	if err == nil {
		err = sqlgate.InstallMySQL(ctx, db)
	}
	if err != nil {
		d.Report(fmt.Sprintf("warning: the gate in database %q now has an older release's procedures (%v); its owner should run 'holdfast gate sql install'", name, err))
		return
	}
	d.Report(fmt.Sprintf("the command has put an older release's procedures into the gate in database %q; installed it again", name))
}
