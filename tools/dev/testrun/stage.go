package main

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

// A stage is a part of the integration tests that can run alone.
type stage struct {
	name     string
	packages group
}

// All stages share the work that is reported under these names.
const (
	installStage = "(install)"
	compileStage = "(compile)"
)

// A package belongs to the first stage that has it, or else to the last.
var stages = []stage{
	{"check", group{"test/tidy", "tools/dev"}},
	{"core", slices.Concat(stateMachines, group{"internal/server/progresstest"})},
	{"server", group{"internal/server", "internal/state", "internal/base/tlsfiles"}},
	{"go", group{"engine/cluster", "internal/client", "internal/driver", "internal/engine/majority", "internal/base/endpoint", "internal/client/scheduled", "elect", "schedule", "shard", "examples"}},
	{"python", group{"clients/python"}},
	{"node", nil},
	{"java", nil}, // spring includes it
	{"spring", group{"clients/java"}},
	{"conformance", group{"clients/conformance"}},
	{"orms", group{"clients"}},
	{"gates", group{"gate", "fence", "internal/testkit/fencetest", "idempotency", "test/frameworktest"}},
	{"engines", group{"engine", "internal/testkit/drivertest", "adaptor", "cmd/internal/foreign"}},
	{"cli", group{"cmd/holdfast", "cmd/internal/cli", "cmd/internal/commandtest", "cmd/internal/operatortest"}},
	{"compat", group{"test/compat"}},
	{"release", group{"tools/release", "deploy"}},
	{"other", nil},
}

// groups divide the stages into three runs, so that each part of the full tier fits into one job of CI.
var groups = map[string][]string{
	"service":      {"check", "core", "server", "go", "compat", "release"},
	"clients":      {"python", "node", "java", "spring", "conformance", "orms"},
	"integrations": {"gates", "engines", "cli", "other"},
}

// A selection holds names of stages. An empty one selects all.
type selection []string

// selectStages replaces each name of a group with its stages.
func selectStages(names []string) (s selection) {
	for _, name := range names {
		if stages, isGroup := groups[name]; isGroup {
			s = append(s, stages...)
		} else {
			s = append(s, name)
		}
	}
	return s
}

func (s selection) has(name string) bool { return len(s) == 0 || slices.Contains(s, name) }

func (s selection) hasPackage(importPath string) bool { return s.has(stageOf(importPath)) }

func stageOf(importPath string) string {
	i := slices.IndexFunc(stages, func(st stage) bool { return st.packages.has(importPath) })
	if i < 0 {
		i = len(stages) - 1
	}
	return stages[i].name
}

func (s selection) validate() error {
	for _, name := range s {
		if !slices.Contains(stageNames(), name) {
			return fmt.Errorf("unknown stage %q: the integration tests have %s, and the groups %s",
				name, strings.Join(stageNames(), ", "), strings.Join(slices.Sorted(maps.Keys(groups)), ", "))
		}
	}
	return nil
}

func stageNames() (names []string) {
	for _, s := range stages {
		names = append(names, s.name)
	}
	return names
}
