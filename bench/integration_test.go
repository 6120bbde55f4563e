//go:build integration

package main

import (
	"os"
	"testing"

	"holdfast/bench/internal/report"
	"holdfast/internal/testkit/testbin"
)

func TestRunsAreMerged(t *testing.T) {
	binary, out, data := testbin.Holdfast(t), t.TempDir(), t.TempDir()
	t.Setenv("TMPDIR", data)
	for _, names := range []string{"handoff,open-loop,kill,idle,policy", "one-node,tls,delay-2ms"} {
		if err := run(t.Context(), []string{
			"-holdfast", binary, "-out", out, "-workloads", names, "-systems", "holdfast,redis",
			"-rounds", "1", "-duration", "20ms", "-sessions", "20", "-attempt", "10s",
		}, t.Output(), t.Output()); err != nil {
			t.Fatal(err)
		}
	}
	results, err := report.Load(out)
	if err != nil || len(results) != 8 {
		t.Fatalf("got %+v, %v", results, err)
	}
	for _, row := range results {
		for _, s := range row.Series {
			if m := s.Median(); m.Error != "" || m.Value <= 0 && m.P99 == 0 && row.Name != "idle" {
				t.Errorf("%s on %s: %+v", row.Name, s.System, m)
			}
		}
	}
	if left, err := os.ReadDir(data); err != nil || len(left) > 0 {
		t.Errorf("left behind: %v, %v", left, err)
	}
}
