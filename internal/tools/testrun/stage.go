package main

import (
	"fmt"
	"slices"
	"strings"
)

// A stage is a part of the integration tests that can run alone.
type stage struct {
	name     string
	packages group
	// budget is the processor time that the stage should take in the required tier, in seconds and
	// with empty caches. Exceeding it fails nothing, because machines differ.
	budget int
}

// All stages share the work that is reported under these names.
const (
	installStage = "(install)"
	compileStage = "(compile)"
)

// A package belongs to the first stage that has it, or else to the last.
var stages = []stage{
	{"check", group{"internal/tidy", "internal/tools"}, 600},
	{"core", slices.Concat(stateMachines, group{"server/internal/progresstest"}), 180},
	{"server", group{"server", "internal/node"}, 280},
	{"go", group{"engine/cluster", "internal/client", "elect", "shard", "examples"}, 120},
	{"python", group{"clients/python"}, 190},
	{"node", nil, 190},
	{"java", nil, 0}, // the required tier runs it as part of spring
	{"spring", group{"clients/java"}, 300},
	{"conformance", group{"clients/conformance"}, 180},
	{"orms", group{"clients"}, 130},
	{"gates", group{"gate", "fence", "idempotency"}, 220},
	{"engines", group{"engine", "driver", "adaptor", "internal/foreign"}, 150},
	{"cli", group{"cmd"}, 380},
	{"compat", group{"internal/compat"}, 170},
	{"release", group{"internal/release", "deploy"}, 30},
	{"other", nil, 90},
}

// A selection holds names of stages. An empty one selects all.
type selection []string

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
			return fmt.Errorf("unknown stage %q: the integration tests have %s", name, strings.Join(stageNames(), ", "))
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
