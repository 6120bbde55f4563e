// Command generate writes the Python, TypeScript and Java clients' copies of the engine's SQL. make
// generate runs it in the repository's root.
package main

import (
	_ "embed"
	"log"
	"os"
	"strings"
	"text/template"

	"holdfast/internal/engine/pgruns"
)

const (
	pythonFolder = "clients/python/src/holdfast/_engine/"
	nodeFolder   = "clients/node/sql/"
	javaFolder   = "clients/java/holdfast-client/src/main/resources/holdfast/internal/engine/"
	schema       = "holdfast"
)

//go:embed engine.sql.tmpl
var source string

//go:embed java.sql.tmpl
var javaSource string

func main() {
	texts, err := copies()
	if err != nil {
		log.Fatal(err)
	}
	for path, text := range texts {
		if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
			log.Fatal(err)
		}
	}
}

// copies returns the generated files by their paths.
func copies() (map[string]string, error) {
	text, err := queries(source)
	if err != nil {
		return nil, err
	}
	javaText, err := queries(source + javaSource)
	// A library's SQL may run at each start of a program, so it must not lock out the older ones.
	installer := strings.Replace(pgruns.InSchema(pgruns.Installer(), schema), "{{migrates}}", "false", 1)
	return map[string]string{
		pythonFolder + "engine.sql":       text,
		pythonFolder + "install.sql":      installer,
		nodeFolder + "engine.sql":         text,
		nodeFolder + "engine-install.sql": installer,
		javaFolder + "engine.sql":         javaText,
		javaFolder + "install.sql":        installer,
	}, err
}

func queries(templateText string) (string, error) {
	t, err := template.New("engine").Parse(templateText)
	if err != nil {
		return "", err
	}
	var text strings.Builder
	err = t.Execute(&text, map[string]any{
		"Presence": pgruns.PresenceSQL("'" + schema + "'"),
		"Protocol": pgruns.Protocol,
		"Begin":    strings.TrimSpace(pgruns.SQL("install/begin")),
		"Turn":     strings.TrimSpace(pgruns.TurnSQL()),
	})
	return pgruns.InSchema(text.String(), schema), err
}
