package pgruns

import (
	"context"
	"database/sql"
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"holdfast/driver"
	"holdfast/internal/pgsetup"
)

// The SQLSTATE codes with which the installer refuses.
const (
	stateNoSuchRole  = "22023"
	stateNoPrivilege = "42501"
	stateRestoring   = "55006"
	stateTablesInUse = "55P03"
	statePublished   = "ZHE01"
)

// Install creates the missing objects of a part, which another client may have done meanwhile.
// It replaces nothing that works.
func (s Store) Install(ctx context.Context, p Part) error {
	created, err := s.runInstaller(ctx, firstUseSQL(s.Schema, p))
	if created && s.Created != nil {
		s.Created()
	}
	return err
}

// Upgrade installs or upgrades all parts in one transaction, and grants the rights that o names.
// Its errors have the kinds of package driver.
func (s Store) Upgrade(ctx context.Context, o UpgradeOptions) error {
	_, err := s.runInstaller(ctx, UpgradeSQL(s.Schema, o))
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

// runInstaller runs a script, and reports whether it has created the engine's first tables.
func (s Store) runInstaller(ctx context.Context, script string) (created bool, _ error) {
	tx, err := s.DB.BeginTx(ctx, &sql.TxOptions{Isolation: sql.LevelReadCommitted})
	if err != nil {
		return false, err
	}
	defer tx.Rollback() // ErrTxDone after a commit
	if _, err := tx.ExecContext(ctx, SQL("install/begin")+script); err != nil {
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
