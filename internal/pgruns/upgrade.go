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
		if err = classify(s.upgrade(ctx, a)); err == nil {
			a, err = s.Access(ctx)
		}
	}
	if err != nil || a.ReadsJobs && (a.WritesJobs || !write) {
		return err
	}
	rights := "SELECT"
	if write {
		rights = "SELECT, INSERT, UPDATE, DELETE"
	}
	return unsupported("role %[1]s lacks rights on the tables %[2]s.holdfast_job*; their owner can run: "+
		"GRANT %[3]s ON ALL TABLES IN SCHEMA %[2]s TO %[1]s; GRANT EXECUTE ON ALL ROUTINES IN SCHEMA %[2]s TO %[1]s", a.Role, s.Schema, rights)
}

func (s Store) upgrade(ctx context.Context, a Access) error {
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
		return unsupported("%s, and role %s cannot upgrade it; run 'holdfast job list' once as the owner of its tables (%s), with CREATE on the schema", missing, a.Role, found.Owners)
	case found.Publication != "":
		err = pgsetup.Published(found.Publication)
	default:
		err = s.installAll(ctx)
	}
	const noPrivilege = "42501"
	forbidden := pgsetup.SQLState(err) == noPrivilege || InClass(err, "P0") // an event trigger raises the latter
	if errors.Is(err, pgsetup.ErrPublished) || errors.Is(err, pgsetup.ErrRestoring) || forbidden {
		return unsupported("%s, and cannot be upgraded: %v", missing, err)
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
	const lockTimeout, attempts = "55P03", 3 // see jobs_begin.sql
	for range attempts {
		if err := s.Install(ctx, Jobs); pgsetup.SQLState(err) != lockTimeout {
			return err
		}
	}
	return unsupported("schema %s cannot be upgraded while another transaction has locked its tables; try again later", s.Schema)
}

func unsupported(format string, args ...any) error {
	return &driver.Error{Kind: driver.Unsupported, Outcome: driver.No, Msg: fmt.Sprintf(format, args...)}
}
