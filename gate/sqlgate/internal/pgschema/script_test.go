package pgschema

import (
	"os"
	"path/filepath"
	"regexp"
	"testing"
)

func TestCopiesAreCurrent(t *testing.T) {
	for _, path := range Copies {
		got, err := os.ReadFile(filepath.Join("../../../..", path))
		if err != nil || string(got) != Install(Default) {
			t.Errorf("%s is out of date (%v): run make generate", path, err)
		}
	}
}

// Migration tools rewrite what they take for parameters, also inside quotes and comments.
func TestScriptSuitsMigrationTools(t *testing.T) {
	for what, pattern := range map[string]string{
		"a parameter of Alembic":          `[^:]:\w`,
		"a parameter of Knex or JDBC":     `\?`,
		"a placeholder of Flyway":         `\$\{`,
		"an unfilled placeholder":         `\{\{`,
		"transaction control":             `(?m)^(BEGIN|COMMIT);`,
		"a backslash or a non-ASCII byte": `\\|[^[:ascii:]]`,
	} {
		if line := regexp.MustCompile(`.*(` + pattern + `).*`).FindString(Install(Default)); line != "" {
			t.Errorf("the script contains %s: %s", what, line)
		}
	}
}
