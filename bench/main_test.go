//go:build integration

package main

import (
	"io"
	"path/filepath"
	"strings"
	"testing"
)

func TestArguments(t *testing.T) {
	for args, want := range map[string]string{
		"extra":                          "only flags",
		"-workloads kill,gaps":           `unknown workload "gaps"`,
		"-systems consul":                `unknown system "consul"`,
		"-workloads kill -systems redis": "none of the selected",
		"-rounds 0":                      "must be positive",
		"-duration -1s":                  "must be positive",
	} {
		if err := run(t.Context(), strings.Fields(args), io.Discard, io.Discard); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", args, err, want)
		}
	}
}

func TestNothingMeasured(t *testing.T) {
	err := run(t.Context(), []string{"-report", "-out", t.TempDir()}, io.Discard, io.Discard)
	if err == nil || !strings.Contains(err.Error(), "no saved results") {
		t.Errorf("got %v", err)
	}
}

func TestFailedRoundsAreInterleavedAndCounted(t *testing.T) {
	missing := filepath.Join(t.TempDir(), "missing")
	var progress strings.Builder
	r := &runner{settings: settings{workloads: "kill", rounds: 2, holdfast: missing, etcd: missing}, progress: &progress}
	plan, err := r.plan()
	if err != nil {
		t.Fatal(err)
	}
	row, err := r.runWorkload(t.Context(), plan[0])
	if err != nil || r.failed != 4 || row.Series[1].Median().Error == "" {
		t.Fatalf("got %+v, %v, with %d failures", row, err, r.failed)
	}
	lines := strings.Split(progress.String(), "\n")
	for i, want := range []string{"round 1  holdfast", "round 1  etcd", "round 2  etcd", "round 2  holdfast"} {
		if !strings.Contains(lines[i], want) {
			t.Errorf("line %d is %q, want %q", i, lines[i], want)
		}
	}
}
