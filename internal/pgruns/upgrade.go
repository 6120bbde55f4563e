package pgruns

import (
	"context"
	"errors"
	"fmt"

	"holdfast/driver"
	"holdfast/internal/pgsetup"
)

// Access says which parts a schema has, and whether the role may use [Jobs].
type Access struct {
	HasLocks, HasRuns     bool
	HasJobs               bool // all its objects
	ReadsJobs, WritesJobs bool
	Role                  string
}

// Access reads only the catalogue.
func (s Store) Access(ctx context.Context) (a Access, err error) {
	query := `SELECT (` + SQL("query/access") + `)::jsonb || jsonb_build_object('HasJobs', (` + SQL(Jobs.count) + `) >= $3::int)`
	err = s.Query(ctx, &a, query, s.Schema, Jobs.Prefix, Jobs.Objects)
	a.ReadsJobs = a.ReadsJobs && a.HasJobs
	return a, err
}

// RequireJobs installs whatever [Jobs] lacks, and checks that the role may read it, or also write
// it. An error of kind [driver.Unsupported] says what an administrator has to do.
func (s Store) RequireJobs(ctx context.Context, write bool) error {
	a, err := s.Access(ctx)
	if err == nil && !a.HasJobs {
		if err = classify(s.addJobs(ctx, a, write)); err == nil {
			a, err = s.Access(ctx)
		}
	}
	if err != nil || a.ReadsJobs && (a.WritesJobs || !write) {
		return err
	}
	return unsupported("role %s lacks rights on the tables %s.holdfast_job*; as their owner, run: %s", a.Role, s.Schema, s.installCommand(a, write))
}

// installCommand returns the command that lets the role read [Jobs], or also write it.
func (s Store) installCommand(a Access, write bool) string {
	if write {
		return pgsetup.InstallCommand(s.Schema, pgsetup.JobRoleFlag, a.Role)
	}
	return pgsetup.InstallCommand(s.Schema, pgsetup.ReadRoleFlag, a.Role)
}

// addJobs is the first use of [Jobs].
func (s Store) addJobs(ctx context.Context, a Access, write bool) error {
	ctx, cancel := context.WithTimeout(ctx, CallTimeout)
	defer cancel()
	var found struct {
		Owners, Publication string
		Allowed             bool
	}
	err := s.Query(ctx, &found, SQL("query/upgrade"), s.Schema)
	missing := fmt.Sprintf("schema %s lacks the tables for jobs and revocations (holdfast_job*)", s.Schema)
	switch {
	case err != nil:
		return err
	case a.HasLocks && !found.Allowed:
		return unsupported("%s, and role %s cannot upgrade it; as the owner of its tables (%s), run: %s", missing, a.Role, found.Owners, s.installCommand(a, write))
	case found.Publication != "":
		return unsupported("%s, and cannot be upgraded: publication %q would include the new tables, and %v: run '%s' on each subscriber first, "+
			"and then here with PGOPTIONS='-c holdfast.publish=on'", missing, found.Publication, pgsetup.ErrPublished, pgsetup.InstallCommand(s.Schema, "", ""))
	}
	switch err = s.installAll(ctx); {
	case errors.Is(err, pgsetup.ErrPublished), errors.Is(err, pgsetup.ErrRestoring):
		return unsupported("%s, and cannot be upgraded: %v", missing, err)
	case pgsetup.SQLState(err) == stateNoPrivilege, InClass(err, "P0"): // an event trigger raises the latter
		return unsupported("%s, and cannot be upgraded: %v; as an administrator, run: %s", missing, err, s.installCommand(a, write))
	case pgsetup.SQLState(err) == stateTablesInUse:
		return unsupported("%s, and another transaction has locked its tables; try again later, or run: %s", missing, pgsetup.InstallCommand(s.Schema, "", ""))
	}
	return err
}

func (s Store) installAll(ctx context.Context) error {
	for _, p := range []Part{Locks, Runs} {
		n, err := s.Count(ctx, p)
		if err == nil && n < p.Objects {
			err = s.Install(ctx, p)
		}
		if err != nil {
			return err
		}
	}
	return s.Install(ctx, Jobs)
}

func unsupported(format string, args ...any) error {
	return &driver.Error{Kind: driver.Unsupported, Outcome: driver.No, Msg: fmt.Sprintf(format, args...)}
}
