package pgruns

import (
	"context"
	"strings"
)

// OriginSQL returns the query for a client's origin. named is the expression for the schema that its
// address names, which may be empty. The query is too slow to be part of each request.
//
// An origin is recorded with each run, and tells in which schema its application keeps its tables.
// It is the schema that the address names, or else the search path with which its sessions begin.
// If "$user" in that path selects an existing schema, ", public, $user=" and the role's name follow.
func OriginSQL(named string) string {
	_, query, _ := strings.Cut(source("query/origin"), "\nSELECT") // the comment is about the parameter
	return "SELECT" + strings.Replace(query, "$1", named, 1)
}

// ReadOrigin returns the origin of this store's clients.
func (s Store) ReadOrigin(ctx context.Context) (origin string, err error) {
	err = s.Query(ctx, &origin, "SELECT to_json(("+OriginSQL("$1::text")+"))", s.Origin)
	return origin, err
}

// compareOrigins returns the schemas of a run and of this store, if they belong to two applications.
func (s Store) compareOrigins(ctx context.Context, lock string, grant uint64) (runSchema, ownSchema string, _ error) {
	var found struct{ Run, Own string }
	query := strings.Replace(SQL("query/other_schema"), "$3", "("+OriginSQL("$3::text")+")", 1)
	err := s.queryExisting(ctx, &found, query, lock, grant, s.Origin)
	return found.Run, found.Own, err
}
