package pgruns

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"holdfast/internal/base/pgsetup"
	"holdfast/internal/base/sleep"
	"holdfast/internal/driver"
)

// The SQLSTATE codes with which the installer refuses.
const (
	stateNoSuchRole  = "22023"
	stateNoPrivilege = "42501"
	stateRestoring   = "55006"
	stateTablesInUse = "55P03"
	statePublished   = "ZHE01"
	stateNotOurTurn  = "55ZHE"
	stateOldClients  = "55ZHF"
)

// IsUsable reports whether a client can use the engine as it is. It fails if the role lacks a right
// on it. Its errors are not classified.
func (s Store) IsUsable(ctx context.Context) (isUsable bool, _ error) {
	// The server would log the error about a missing function.
	if p, err := s.Presence(ctx); err != nil || p != Installed {
		return false, err
	}
	defer s.Sharing.Reserve()()
	query := InSchema(`SELECT @.holdfast_is_usable($1::int)`, s.Schema)
	err := s.DB.QueryRowContext(ctx, query, pgx.QueryExecModeExec, Protocol).Scan(&isUsable)
	if IsMissing(err) {
		return false, nil
	}
	return isUsable, err
}

// Require is [Store.Install] for a call without a session. Its errors have the kinds of package driver.
func (s Store) Require(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, CallTimeout)
	defer cancel()
	err := s.Install(ctx)
	if !IsRefusal(err) && !LacksSetup(err) {
		return classify(err)
	}
	var role string
	_ = s.Query(ctx, &role, `SELECT to_json(current_user)`) // the advice can do without it
	cause := cmp.Or(serverMessage(err), err.Error())
	return unsupported("cannot use the engine in schema %s: %s%s", s.Schema, cause, SetupAdvice(err, s.Schema, role))
}

// Install installs, repairs or upgrades the engine, unless it is usable. It holds no connection
// while another installer has its turn.
func (s Store) Install(ctx context.Context) error {
	var busy error
	for pause := 20 * time.Millisecond; ; pause = min(2*pause, 500*time.Millisecond) {
		err := s.tryInstall(ctx)
		if err != nil && ctx.Err() != nil && busy != nil {
			return fmt.Errorf("%w: %w", busy, ctx.Err())
		}
		if pgsetup.SQLState(err) != stateNotOurTurn {
			return err
		}
		busy = err
		sleep.For(ctx, pause+rand.N(pause))
	}
}

func (s Store) tryInstall(ctx context.Context) error {
	defer s.Sharing.Reserve()()
	if isUsable, err := s.IsUsable(ctx); err != nil || isUsable {
		return err
	}
	created, err := s.runInstaller(ctx, InSchema(TurnSQL(), s.Schema), clientSQL(s.Schema))
	if created && s.Created != nil {
		s.Created()
	}
	return err
}

// An OldClientsError is the refusal of a migration while programs of 0.15.0 or earlier use the engine.
type OldClientsError struct {
	Users   string // describes them in some lines, with the way to remove a dead one
	refusal error
}

// Error implements error.
func (e *OldClientsError) Error() string { return e.refusal.Error() }

// Unwrap returns the error of package driver.
func (e *OldClientsError) Unwrap() error { return e.refusal }

// Upgrade installs, upgrades or migrates the engine in one transaction, and grants the rights that o
// names. Its errors have the kinds of package driver.
func (s Store) Upgrade(ctx context.Context, o UpgradeOptions) error {
	_, err := s.runInstaller(ctx, InSchema(idleSQL(), s.Schema), UpgradeSQL(s.Schema, o))
	if errors.Is(err, pgsetup.ErrPublished) {
		return unsupported("%v", err)
	}
	refuse := func(kind driver.Kind, message string) error {
		return &driver.Error{Kind: kind, Outcome: driver.No, Msg: message}
	}
	if errors.Is(err, pgsetup.ErrRestoring) {
		return refuse(driver.Busy, err.Error())
	}
	if said, ok := errors.AsType[*pgconn.PgError](err); ok && !isLoginError(err) {
		switch said.Code {
		case stateNoSuchRole:
			return refuse(driver.Invalid, said.Message)
		case stateNoPrivilege:
			if advice := pgsetup.CatalogAdvice(said); advice != "" {
				return refuse(driver.Denied, said.Message+"; "+advice)
			}
			return refuse(driver.Denied, said.Message)
		case stateTablesInUse:
			return refuse(driver.Busy, said.Message)
		case stateOldClients:
			return &OldClientsError{Users: said.Detail, refusal: refuse(driver.Busy, said.Message)}
		}
		if IsRefusal(err) {
			return unsupported("%s", said.Message)
		}
	}
	return classify(err)
}

// Fingerprint changes with the definitions of Holdfast's functions in the schema. It is empty if
// the engine has none there.
func (s Store) Fingerprint(ctx context.Context) (fingerprint string, err error) {
	err = s.Query(ctx, &fingerprint, SQL("query/fingerprint"), s.Schema)
	return fingerprint, err
}

// runInstaller runs a script if the statement before it succeeds, and reports whether it has created
// the engine's first tables.
func (s Store) runInstaller(ctx context.Context, before, script string) (created bool, _ error) {
	tx, err := s.DB.BeginTx(ctx, &sql.TxOptions{Isolation: sql.LevelReadCommitted})
	if err != nil {
		return false, err
	}
	defer tx.Rollback() // ErrTxDone after a commit
	if _, err := tx.ExecContext(ctx, pgsetup.UseUTF8+";\n"+SQL("install/begin")+before); err != nil {
		return false, err
	}
	if _, err := tx.ExecContext(ctx, script); err != nil {
		return false, installerError(err)
	}
	if err := tx.QueryRowContext(ctx, `SELECT current_setting('holdfast.created')::boolean`, pgx.QueryExecModeExec).Scan(&created); err != nil {
		return false, err
	}
	err = tx.Commit()
	return created && err == nil, err
}

// installerError gives the installer's refusals the errors of package pgsetup.
func installerError(err error) error {
	said, ok := errors.AsType[*pgconn.PgError](err)
	switch {
	case ok && said.Code == stateRestoring:
		return fmt.Errorf("%s: %w", said.Message, pgsetup.ErrRestoring)
	case ok && said.Code == statePublished:
		return publishedError(said.Message)
	}
	return err
}

// A publishedError matches [pgsetup.ErrPublished], whose text it already contains.
type publishedError string

// Error implements error.
func (e publishedError) Error() string { return string(e) }

// Unwrap returns [pgsetup.ErrPublished].
func (publishedError) Unwrap() error { return pgsetup.ErrPublished }
