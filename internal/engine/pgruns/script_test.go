package pgruns

import (
	"regexp"
	"strings"
	"testing"
)

// Migration tools rewrite what they take for parameters, also inside quotes and comments.
func TestScriptSuitsMigrationTools(t *testing.T) {
	script := UpgradeSQL("holdfast", UpgradeOptions{JobRoles: []string{" :name ? ${x} {{gate}} $install$"}})
	for what, pattern := range map[string]string{
		"a parameter of Alembic":      `[^:\w]:\w`,
		"a parameter of Knex or JDBC": `\?`,
		"a placeholder of Flyway":     `\$\{`,
		"an unfilled placeholder":     `\{\{|@`,
		"transaction control":         `(?m)^(BEGIN|COMMIT);`,
		"a non-ASCII byte":            `[^[:ascii:]]`,
	} {
		if line := regexp.MustCompile(`.*(` + pattern + `).*`).FindString(script); line != "" {
			t.Errorf("the script contains %s: %s", what, line)
		}
	}
	if n := strings.Count(script, "$install$"); n != 2 {
		t.Errorf("the script has %d of its outer quotes", n)
	}
}

// The installer finds a function by its name alone.
func TestEachFunctionHasOneDefinition(t *testing.T) {
	seen := map[string]bool{}
	definition := regexp.MustCompile(`CREATE (OR REPLACE )?FUNCTION @\.(\w+)`)
	for _, match := range definition.FindAllStringSubmatch(Installer(), -1) {
		name := match[2]
		if seen[name] || match[1] == "" {
			t.Errorf("%s is defined twice, or cannot be replaced", name)
		}
		seen[name] = true
	}
	if len(seen) == 0 {
		t.Error("the installer defines no function")
	}
}
