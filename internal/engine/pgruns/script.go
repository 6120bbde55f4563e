package pgruns

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"unicode"

	"holdfast/internal/base/lazyregexp"
	"holdfast/internal/base/pgsetup"
)

// UpgradeOptions are the choices of "holdfast engine install".
type UpgradeOptions struct {
	JobRoles  []string // get the rights to run jobs
	ReadRoles []string // get the rights to monitor and back up
	Gate      string   // the gate's install script for the same schema
}

// UpgradeSQL returns one statement that installs or upgrades the engine in a schema.
func UpgradeSQL(schema string, o UpgradeOptions) string {
	return script(schema, true, o)
}

// clientSQL returns one statement that makes the engine safe to use, unless it is.
func clientSQL(schema string) string {
	return script(schema, false, UpgradeOptions{})
}

// script fills in the choices after the schema, because they may contain an @ of their own.
func script(schema string, upgrades bool, o UpgradeOptions) string {
	return strings.NewReplacer(
		"{{upgrades}}", strconv.FormatBool(upgrades),
		// A Go program's first use may be a job that starts during a restore of other tables.
		"{{avoids_restores}}", strconv.FormatBool(upgrades),
		"{{job_roles}}", literals(o.JobRoles),
		"{{read_roles}}", literals(o.ReadRoles),
		"{{gate}}", cmp.Or(o.Gate, "NULL;"),
	).Replace(InSchema(Installer(), schema))
}

// literals returns a list of SQL strings. Their punctuation is escaped, so that it can neither
// end the script's dollar quotes nor look like a parameter to a migration tool.
func literals(texts []string) string {
	var list []string
	for _, text := range texts {
		var escaped strings.Builder
		for _, r := range text {
			if r > unicode.MaxASCII || r == '_' || r == '-' || unicode.IsLetter(r) || unicode.IsDigit(r) {
				escaped.WriteRune(r)
			} else {
				fmt.Fprintf(&escaped, `\x%02x`, r)
			}
		}
		list = append(list, "E'"+escaped.String()+"'")
	}
	return strings.Join(list, ", ")
}

// Installer returns the script that the clients of all languages run. It lacks only the schema,
// and the choices that README.md lists.
func Installer() string { return installer() }

var installer = sync.OnceValue(func() string {
	// Of the files that it includes, only this one has directives of its own.
	return assemble(strings.Replace(source("install/install"), "{{install/attach}}", source("install/attach"), 1))
})

// TurnSQL returns the statement that a client sends before the installer. It lacks only the schema.
func TurnSQL() string { return assemble(source("install/turn")) }

// assemble fills in the files and values that a script names.
func assemble(template string) string {
	var checksums []string
	text := directive().ReplaceAllStringFunc(template, func(match string) string {
		fields := directive().FindStringSubmatch(match)
		switch file := source(fields[2]); fields[1] {
		case "missing ":
			return strings.TrimSpace(pgsetup.SkipExisting(file + "\n"))
		case "functions ":
			guarded, rows := guardFunctions(pgsetup.IncludeForms(includeBlocks(file)))
			checksums = append(checksums, rows...)
			return guarded
		default:
			return pgsetup.IncludeForms(file)
		}
	})
	values := []string{
		"{{revision}}", strconv.Itoa(Revision),
		"{{version}}", strconv.Itoa(Version),
		"{{checksums}}", strings.Join(checksums, ",\n\t\t\t"),
		"{{published}}", pgsetup.PublishedTables,
		"{{restorer}}", pgsetup.Restorer,
		"{{own tables}}", pgsetup.OwnTables,
		"{{keep readers}}", strings.TrimSpace(pgsetup.KeepReaders),
		"{{safe}}", SafeSQL("schema_name"),
		"{{safe revision}}", strconv.Itoa(SafeRevision),
		"{{objects}}", objectsSQL("schema_name"),
		"{{part sizes}}", fmt.Sprintf("('lock', %d), ('run', %d), ('job', %d)", lockObjects, runObjects, jobObjects),
	}
	return strings.NewReplacer(values...).Replace(text) + "\n"
}

var (
	directive = lazyregexp.New(`\{\{(missing |functions |)(\w+/\w+)\}\}`)
	// The groups are the indentation and the file.
	blockDirective = lazyregexp.New(`(?m)^(\t+)\{\{(\w+/\w+)\}\}$`)
	// The groups are the header, the name and the body.
	definition = lazyregexp.New(`(?ms)^(CREATE OR REPLACE FUNCTION @\.(\w+)\(.*?)\$body\$(.*?)\$body\$;`)
)

func source(name string) string { return strings.TrimSpace(strings.ReplaceAll(SQL(name), "\r", "")) }

// includeBlocks copies shared code into the functions of a file. It cannot be a function of its own,
// because the schema must get no further object.
func includeBlocks(file string) string {
	return blockDirective().ReplaceAllStringFunc(file, func(match string) string {
		fields := blockDirective().FindStringSubmatch(match)
		indent := fields[1]
		return indent + strings.ReplaceAll(source(fields[2]), "\n", "\n"+indent)
	})
}

// guardFunctions puts the revision into each function of a file, and makes its definition depend
// on plan.sql. It also returns the rows by which plan.sql recognizes the functions.
func guardFunctions(file string) (guarded string, rows []string) {
	guarded = definition().ReplaceAllStringFunc(file, func(match string) string {
		fields := definition().FindStringSubmatch(match)
		header, name := fields[1], fields[2]
		body := fmt.Sprintf("\n-- Holdfast engine revision %d%s", Revision, fields[3])
		checksum := sha256.Sum256([]byte(strings.ReplaceAll(body, "@", "")))
		rows = append(rows, fmt.Sprintf("('%s', '%x')", name, checksum[:8]))
		return fmt.Sprintf("IF '%s' = ANY (functions_to_write) THEN\n%s$body$%s$body$;\nEND IF;", name, header, body)
	})
	return guarded, rows
}
