package main

import (
	"context"
	"fmt"
	"os/exec"
	"path/filepath"
	"strconv"
	"syscall"
	"time"

	"holdfast/bench/internal/report"
	"holdfast/bench/internal/testbed"
)

// outputWorkload compares "holdfast run --output" with a job that redirects its output and
// syncs the file. A run without output shows how much memory --output adds.
func outputWorkload(s settings, ours system) workload {
	return workload{name: "output", group: "output", title: "run --output of " + report.Number(float64(s.bytes)) + " bytes", unit: "s",
		target: report.Target{Peer: "redirect"}, systems: []system{ours.named("redirect"), ours, ours.named("no-output")},
		cluster: testbed.Config{Size: 1}, rounds: s.roundsOr(5), extraTime: time.Hour, measure: writeOutput}
}

func writeOutput(ctx context.Context, t *trial) (report.Round, error) {
	size, file := strconv.Itoa(t.bytes), filepath.Join(t.cluster.Dir, t.system+".out")
	args := []string{t.holdfast, "run", "export", "--server", t.cluster.Endpoints()}
	switch t.system {
	case "redirect":
		args = []string{"sh", "-c", `head -c "$0" /dev/zero >"$1" && sync "$1"`, size, file}
	case "no-output":
		args = append(args, "--", "true")
	default:
		args = append(args, "--output", file, "--", "head", "-c", size, "/dev/zero")
	}
	cmd := exec.CommandContext(ctx, args[0], args[1:]...)
	began := time.Now()
	if out, err := cmd.CombinedOutput(); err != nil {
		return report.Round{}, fmt.Errorf("%w: %s", err, out)
	}
	round := report.Round{Value: time.Since(began).Seconds()}
	if t.system != "redirect" {
		round.PeakBytes = 1024 * int64(cmd.ProcessState.SysUsage().(*syscall.Rusage).Maxrss)
	}
	return round, nil
}
