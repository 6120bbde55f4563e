// Package pgruns has the table in which the PostgreSQL engine keeps the runs of jobs. The engine
// writes it, and the command line reads it.
package pgruns

import (
	_ "embed"
	"strings"

	"holdfast/internal/pgsetup"
)

var (
	//go:embed schema.sql
	schema string
	//go:embed grants.sql
	grants string
)

// The relations and functions of the schema all begin with Prefix, and there are Objects of them.
const (
	Prefix  = "holdfast_run"
	Objects = 11
)

// InstallScript creates the objects that are missing beside a number of existing ones. @ stands
// for the schema.
func InstallScript(existing int) string {
	if existing >= Objects { // only their owner may even try
		return "SELECT"
	}
	return "DO $do$ BEGIN\n" + pgsetup.SkipExisting(schema) + grants + "END $do$"
}

// InSchema fills a schema in for the @ of a text. The schema may be a keyword.
func InSchema(text, schema string) string { return strings.ReplaceAll(text, "@", `"`+schema+`"`) }
