package pgschema

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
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

func TestChangedOptionsKeepALaterRevision(t *testing.T) {
	if Revision > 1 && !strings.Contains(read("options"), "Holdfast gate revision") {
		t.Error("holdfast_guard_save_options drops the revision, so an installer of revision 1 could lower it")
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
