// Command generate writes the Python client's copy of the engine's SQL. make generate runs it in
// the repository's root.
package main

import (
	_ "embed"
	"log"
	"os"
	"strings"
	"text/template"

	"holdfast/internal/jobtime"
	"holdfast/internal/pgruns"
	"holdfast/internal/pgsetup"
)

const (
	copyPath = "clients/python/src/holdfast/_engine/engine.sql"
	schema   = "holdfast"
)

//go:embed engine.sql.tmpl
var source string

func main() {
	text, err := script()
	if err == nil {
		err = os.WriteFile(copyPath, []byte(text), 0o644)
	}
	if err != nil {
		log.Fatal(err)
	}
}

func script() (string, error) {
	t, err := template.New("engine").Funcs(template.FuncMap{
		"file":          include,
		"createMissing": pgruns.CreateMissing,
		"count": func(p pgruns.Part) string {
			return include("query/objects", "$1", quote(schema), "$2", quote(p.Prefix))
		},
		"restorer":       func() string { return pgsetup.Restorer },
		"published":      func() string { return pgsetup.PublishedTables },
		"publishedError": func() string { return quote(pgsetup.Published("%").Error()) },
	}).Parse(source)
	if err != nil {
		return "", err
	}
	var text strings.Builder
	err = t.Execute(&text, map[string]any{
		"Locks": pgruns.Locks, "Runs": pgruns.Runs, "Version": pgruns.Version, "RememberMs": jobtime.DefaultRemember.Milliseconds(),
	})
	return pgruns.InSchema(text.String(), schema), err
}

// include returns one of the engine's files. The further arguments are pairs of a parameter and
// the expression that replaces it.
func include(name string, replacements ...string) string {
	return strings.NewReplacer(replacements...).Replace(strings.TrimSpace(pgruns.SQL(name)))
}

func quote(text string) string { return "'" + strings.ReplaceAll(text, "'", "''") + "'" }
