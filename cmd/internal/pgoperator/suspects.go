package pgoperator

import (
	"context"
	_ "embed"
	"encoding/json"
	"math"
	"slices"

	"holdfast/internal/base/jobtime"
	"holdfast/internal/state/jobhealth"
)

// A program may have a lock for each order, so a search for unhealthy jobs cannot judge every lock.
// Such a job is declared, has a failed key, or has enough runs for an estimate of the next.

//go:embed query/watched.sql
var watchedSQL string

// watched has the jobs that an index can find.
type watched struct {
	Declared, Failing []string
	FailingCount      int // including those that are not listed
}

func (c Client) findWatched(ctx context.Context, prefix string, mostFailing int) (w watched, err error) {
	err = c.Store.Query(ctx, &w, watchedSQL, prefix, mostFailing)
	return w, err
}

// findRecurring makes one bounded step of a search for locks with at least fewestRuns runs. The
// search continues after the name that it returns, unless that is empty.
func (c Client) findRecurring(ctx context.Context, prefix, after string, fewestRuns int) ([]string, string, error) {
	var found struct {
		Names []string
		Next  string
	}
	const query = `SELECT @.holdfast_find_recurring($1::text, $2::text, $3::int)`
	err := c.Store.Query(ctx, &found, query, prefix, after, fewestRuns)
	return found.Names, found.Next, err
}

// pagesOfSuspects returns a function that reads, at each call, the next jobs that may be unhealthy.
func (c Client) pagesOfSuspects(ctx context.Context, prefix string) (func(string) ([]namedStatus, error), error) {
	w, err := c.findWatched(ctx, prefix, math.MaxInt32)
	names := slices.Concat(w.Declared, w.Failing)
	for after, more := "", true; more && err == nil; more = after != "" {
		var recurring []string
		recurring, after, err = c.findRecurring(ctx, prefix, after, jobtime.MinEstimatedRuns)
		names = append(names, recurring...)
	}
	names = distinct(names)
	return func(string) ([]namedStatus, error) {
		page := names[:min(len(names), pageSize)]
		names = names[len(page):]
		return c.statuses(ctx, page)
	}, err
}

func distinct(names []string) []string {
	slices.Sort(names)
	return slices.Compact(names)
}

func (c Client) statuses(ctx context.Context, names []string) (page []namedStatus, _ error) {
	if len(names) == 0 {
		return nil, nil
	}
	list, err := json.Marshal(names)
	if err != nil {
		return nil, err
	}
	const query = `SELECT json_agg(
	json_build_object('Name', name, 'Status', @.holdfast_read_job(name, $2::int)) ORDER BY place)
FROM json_array_elements_text($1::json) WITH ORDINALITY AS page (name, place)`
	err = c.Store.Query(ctx, &page, query, string(list), jobhealth.FailuresListed)
	return page, err
}
