package pgruns

import (
	"context"
	"strings"
)

// OriginSQL returns the expression for the session's origin. named is the expression for the
// schema that its address names, which may be empty.
//
// An origin is recorded with each run, and tells in which schema its application keeps its tables.
// It is the schema that the address names, or else the session's search path.
//
// If "$user" in that path selects an existing schema, ", public, $user=" and the role's name follow.
// Released clients read only up to the first schema with a name of its own, and default to public.
// So the addition changes nothing for them.
func OriginSQL(named string) string {
	return strings.Join(strings.Fields(strings.Replace(SQL("query/origin"), "$1", named, 1)), " ")
}

// compareOrigins returns the schemas of a run and of this store, if they belong to two applications.
func (s Store) compareOrigins(ctx context.Context, lock string, grant uint64) (runSchema, ownSchema string, _ error) {
	var found struct{ Run, Own string }
	query := strings.Replace(SQL("query/other_schema"), "$3", OriginSQL("$3::text"), 1)
	err := s.queryExisting(ctx, &found, query, lock, grant, s.Origin)
	return found.Run, found.Own, err
}
