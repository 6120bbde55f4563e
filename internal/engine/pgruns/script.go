package pgruns

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"regexp"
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

// UpgradeSQL returns one statement that installs, upgrades or migrates the engine in a schema.
func UpgradeSQL(schema string, o UpgradeOptions) string {
	return script(schema, true, o)
}

// clientSQL returns one statement that makes the engine usable, unless it is.
func clientSQL(schema string) string {
	return script(schema, false, UpgradeOptions{})
}

// script fills in the choices after the schema, because they may contain an @ of their own.
func script(schema string, upgrades bool, o UpgradeOptions) string {
	return strings.NewReplacer(
		"{{upgrades}}", strconv.FormatBool(upgrades),
		"{{migrates}}", strconv.FormatBool(upgrades),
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

var installer = sync.OnceValue(func() string { return assemble("install/install") })

// TurnSQL returns the statement that a client sends before the installer. It lacks only the schema.
func TurnSQL() string { return assemble("install/turn") }

// idleSQL returns the statement that the command sends before the installer. It lacks only the schema.
func idleSQL() string { return assemble("install/idle") }

// codeFiles are the files of schema/, each after those whose objects it needs in order to be created.
var codeFiles = []string{
	"calls", "usable", "tokens", "verdicts", "views", "origins", "run_reports", "lock_reports", "job_reports",
	"leases", "queue", "history", "outcomes", "runs", "answers", "acquire", "release", "revoke", "sessions", "jobs",
	"usual_calls", "lists", "plans", "marker",
}

var (
	// The groups are the mark of a file whose objects may exist, and the file.
	inclusion = lazyregexp.New(`\{\{(missing )?(\w+/\w+)\}\}`)
	// The last group of each is the name.
	relation = lazyregexp.New(`(?:CREATE (?:TABLE|SEQUENCE|OR REPLACE VIEW) @\.|INDEX |ADD CONSTRAINT )(holdfast_\w+)`)
	function = lazyregexp.New(`CREATE OR REPLACE FUNCTION @\.(\w+)`)

	functionBody = lazyregexp.New(`(?s)\$body\$(.*?)\$body\$`)
)

// assemble fills in the files and values that a script names.
func assemble(name string) string {
	var parts []string
	for _, file := range codeFiles {
		parts = append(parts, source("schema/"+file))
	}
	code := strings.Join(parts, "\n\n")
	objects := source("migration/3_tables") + code + source("install/version")
	checksum := sha256.Sum256([]byte(code))

	return strings.NewReplacer(
		"{{code}}", code,
		"{{checksum}}", hex.EncodeToString(checksum[:8]),
		"{{checksum of bodies}}", checksumOfBodies(code),
		"{{relations}}", namesIn(objects, relation()),
		"{{functions}}", namesIn(objects, function()),
		"{{migration}}", strconv.Itoa(Migration),
		"{{revision}}", strconv.Itoa(Revision),
		"{{protocol}}", strconv.Itoa(Protocol),
		"{{needs migration}}", NeedsMigration,
		"{{published}}", pgsetup.PublishedTables,
		"{{restorer}}", pgsetup.Restorer,
		"{{own tables}}", pgsetup.OwnTables,
		"{{keep readers}}", strings.TrimSpace(pgsetup.KeepReaders),
	).Replace(pgsetup.IncludeForms(withInclusions(name))) + "\n"
}

// checksumOfBodies returns what install/plan.sql computes if the functions are as the code defines them.
func checksumOfBodies(code string) string {
	hash := sha256.New()
	for _, match := range functionBody().FindAllStringSubmatch(code, -1) {
		hash.Write([]byte(strings.ReplaceAll(match[1], "@", "")))
	}
	return hex.EncodeToString(hash.Sum(nil))
}

// withInclusions returns a file with the files that it names.
func withInclusions(name string) string {
	return inclusion().ReplaceAllStringFunc(source(name), func(match string) string {
		groups := inclusion().FindStringSubmatch(match)
		text := withInclusions(groups[2])
		if groups[1] != "" {
			return strings.TrimSpace(pgsetup.SkipExisting(text + "\n"))
		}
		return text
	})
}

// namesIn returns an SQL array of the objects that a script creates.
func namesIn(script string, definition *regexp.Regexp) string {
	var names []string
	for _, match := range definition.FindAllStringSubmatch(script, -1) {
		names = append(names, match[1])
	}
	return "'{" + strings.Join(names, ",") + "}'::text[]"
}

func source(name string) string { return strings.TrimSpace(strings.ReplaceAll(SQL(name), "\r", "")) }
