package pgruns

import (
	"cmp"
	"context"
	"strings"
)

// An origin is recorded with each run, and tells in which schema its application keeps its tables.
// It is the schema that the address names, or else the session's search path.
//
// If "$user" in that path selects an existing schema, roleMark and the role's name follow. Released
// clients read only up to the first schema with a name of its own, and default to public. So the
// mark changes nothing for them.
const roleMark = ", public, $user="

// OriginSQL returns the expression for the session's origin. named is the expression for the
// schema that its address names, which may be empty.
func OriginSQL(named string) string {
	return strings.Join(strings.Fields(strings.Replace(SQL("query/origin"), "$1", named, 1)), " ")
}

// compareOrigins returns the schemas of a run and of this store, if they belong to two applications.
func (s Store) compareOrigins(ctx context.Context, lock string, grant uint64) (runSchema, ownSchema string, _ error) {
	var found struct {
		Run, Own string
		// The role's schema may have been renamed since.
		RoleSchemaExists bool
	}
	query := `SELECT json_build_object('Run', origin, 'Own', ` + OriginSQL("$3::text") + `,
	'RoleSchemaExists', EXISTS (SELECT FROM pg_namespace WHERE nspname = split_part(origin, $4::text, 2)))
FROM @.holdfast_job_note WHERE lock = $1::text AND number = $2::bigint`
	err := s.queryExisting(ctx, &found, query, lock, grant, s.Origin, roleMark)
	if !found.RoleSchemaExists {
		found.Run, _, _ = strings.Cut(found.Run, roleMark)
	}
	runSchema, ownSchema = differingSchemas(found.Run, found.Own)
	return runSchema, ownSchema, err
}

// differingSchemas returns the schemas of two origins, or nothing if they may be the same application's.
func differingSchemas(a, b string) (schemaA, schemaB string) {
	_, roleA, _ := strings.Cut(a, roleMark)
	_, roleB, _ := strings.Cut(b, roleMark)
	schemaA, schemaB = cmp.Or(roleA, firstSchema(a)), cmp.Or(roleB, firstSchema(b))
	// One application may use several roles, of which one happens to have a schema.
	mayShare := (roleA == "" || roleB == "") && firstSchema(a) == firstSchema(b)
	if a == "" || mayShare || strings.EqualFold(schemaA, schemaB) {
		return "", ""
	}
	return schemaA, schemaB
}

// firstSchema returns the first schema of a search path that is the same for all roles.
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
