package mysql

import (
	"os"
	"path/filepath"
	"regexp"
	"testing"
)

func TestCopiesAreCurrent(t *testing.T) {
	for _, path := range Copies {
		got, err := os.ReadFile(filepath.Join("../../../..", path))
		if err != nil || string(got) != InstallScript().String() {
			t.Errorf("%s is out of date (%v): run make generate", path, err)
		}
	}
}

// Drivers and migration tools rewrite what they take for parameters, also inside quotes and comments.
func TestScriptSuitsMigrationTools(t *testing.T) {
	if line := regexp.MustCompile(`.*([%?\\]|:\w|\$\{|[^[:ascii:]]).*`).FindString(InstallScript().String()); line != "" {
		t.Errorf("a tool could rewrite this line: %s", line)
	}
}
