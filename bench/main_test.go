//go:build integration

package main

import (
	"fmt"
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
		"-workloads relay -job dump":     `unknown job "dump"`,
		"-nodes 0":                       "must be positive",
		"-bytes -1":                      "must not be negative",
		"-duration -1s":                  "must be positive",
	} {
		if err := run(t.Context(), strings.Fields(args), io.Discard, io.Discard); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", args, err, want)
		}
	}
}

func planOf(t *testing.T, args string) (settings, []workload) {
	t.Helper()
	s, err := parseFlags(strings.Fields(args), io.Discard)
	if err != nil {
		t.Fatal(err)
	}
	plan, err := s.plan()
	if err != nil {
		t.Fatal(err)
	}
	return s, plan
}

func TestDefaultPlanOmitsGroups(t *testing.T) {
	_, plan := planOf(t, "")
	for _, w := range plan {
		if w.group != "" {
			t.Errorf("%s runs without being named", w.name)
		}
	}
}

func TestGroupsAndTheirRounds(t *testing.T) {
	for args, want := range map[string]string{
		"-workloads relay":                          "relay-inserts:5 relay-copy:5",
		"-workloads relay -job copy -rounds 3":      "relay-copy:3",
		"-workloads shards":                         "shards-join:5 shards-kill:5 shards-restart:1",
		"-workloads overload -rounds 2":             "few-readers:1 many-readers:1 unread-watches:1 paused-leader:1",
		"-workloads alerts,output,shards-kill,kill": "kill:3 shards-kill:5 output:5 alerts:1",
	} {
		s, plan := planOf(t, args)
		r := &runner{settings: s}
		var got []string
		for _, w := range plan {
			got = append(got, fmt.Sprint(w.name, ":", r.roundsOf(w)))
		}
		if strings.Join(got, " ") != want {
			t.Errorf("%s: got %v, want %s", args, got, want)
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
