package main

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
)

func TestEachPackageHasOneStage(t *testing.T) {
	for path, want := range map[string]string{
		"holdfast": "other", "holdfast/internal/state/core": "core", "holdfast/internal/server/store": "server",
		"holdfast/engine/cluster/internal/mux": "go", "holdfast/adaptor/gocronlock": "engines", "holdfast/gateway": "other",
	} {
		for _, name := range stageNames() {
			if got := (selection{name}).hasPackage(path); got != (name == want) {
				t.Errorf("stage %s has %s: %v", name, path, got)
			}
		}
		if !selection(nil).hasPackage(path) {
			t.Errorf("%s does not run by default", path)
		}
	}
	if err := (selection{"gates", "gate"}).validate(); err == nil {
		t.Error("an unknown stage was accepted")
	}
}

func TestWorkflowRunsEveryStageOfBothTiers(t *testing.T) {
	workflow, err := os.ReadFile(root + "/.github/workflows/ci.yml")
	for _, want := range []string{` * * *"`, ".ci/run ${{ github.event_name == 'schedule' && 'full' || 'required' }} ${{ matrix.stage }}"} {
		if !strings.Contains(string(workflow), want) {
			t.Errorf("the workflow lacks %s (%v)", want, err)
		}
	}
	matrix := regexp.MustCompile(`stage: \[(.+)\]`).FindSubmatch(workflow)
	if matrix == nil {
		t.Fatal("the workflow lists no stages")
	}
	got := strings.Split(string(matrix[1]), ", ")
	want := append([]string{"drill", "fast"}, without(stageNames(), []string{"java"})...) // spring includes java
	if !slices.Equal(got, want) {
		t.Errorf("the workflow runs %q, want %q", got, want)
	}
}

// A stage that no group has would be missing from the full tier.
func TestTheGroupsHaveEachStageOnce(t *testing.T) {
	got := selectStages([]string{"service", "clients", "integrations"})
	if !slices.Equal(slices.Sorted(slices.Values(got)), slices.Sorted(slices.Values(stageNames()))) {
		t.Errorf("the groups have %q, want %q", got, stageNames())
	}
	if got := selectStages([]string{"gates", "go"}); !slices.Equal(got, selection{"gates", "go"}) {
		t.Errorf("two stages became %q", got)
	}
}
