package pgruns

import (
	"cmp"
	"context"
	"strings"

	"holdfast/internal/client/runs"
)

// A Look is what a host without a session can learn about a key.
type Look struct {
	Run       *runs.Run // the latest attempt, or nil if the key is free
	Confirmed bool      // Run has used its key; one that is only starting is also described as running
	Timeline  string    // changes with a failover or a point-in-time recovery; "" without the locks' tables
	// RunSchema and OwnSchema are the application's schemas in the address of Run, and in this
	// store's. Both are empty if the first is unknown.
	RunSchema, OwnSchema string
}

// Look reads the run of a key.
func (s Store) Look(ctx context.Context, lock, key string) (Look, error) {
	var found struct {
		Look
		Home, SearchPath string
	}
	a, err := s.Access(ctx)
	if err == nil && a.HasRuns {
		err = s.queryExisting(ctx, &found, a.describing("query/look"), lock, key)
	} else if err == nil && a.HasLocks {
		err = s.queryExisting(ctx, &found.Home, `SELECT to_json(@.holdfast_lock_home())`)
	}
	// The last part of the home identifies the tables.
	found.Timeline = found.Home[:max(strings.LastIndexByte(found.Home, '.'), 0)]
	if err != nil || found.Run == nil || !a.ReadsJobs {
		return found.Look, err
	}
	var origin string
	err = s.queryExisting(ctx, &origin, `SELECT to_json(origin) FROM @.holdfast_job_note WHERE lock = $1::text AND number = $2::bigint`, lock, found.Run.Grant)
	if origin != "" {
		found.RunSchema, found.OwnSchema = firstSchema(origin), firstSchema(cmp.Or(s.Origin, found.SearchPath))
	}
	return found.Look, err
}

// firstSchema returns the schema in which an application with a search path keeps its tables. It
// passes over "$user", so that the hosts of one environment may have different roles.
func firstSchema(path string) string {
	for name := range strings.SplitSeq(path, ",") {
		switch name = strings.ToLower(strings.Trim(name, ` "'`)); name {
		case "", "$user", "pg_catalog", "pg_temp":
		default:
			return name
		}
	}
	return "public"
}
