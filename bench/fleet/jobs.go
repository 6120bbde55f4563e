package main

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"syscall"
	"time"

	"holdfast/internal/harness/proc"
)

// jobScript prepares $1 runs of the program $0, which all start when standard input ends.
// Starting them one by one would take seconds. It prints "ready", and later the number of failures.
const jobScript = `
exec 3<&0
i=0 pids= failed=0
while [ "$i" -lt "$1" ]; do
	(read -r _ <&3; exec "$0" run "job/$i" --wait 2m -- true >&2) &
	i=$((i + 1)) pids="$pids $!"
done
echo ready
for pid in $pids; do wait "$pid" || failed=$((failed + 1)); done
echo "$failed"`

// runJobs starts many commands at once, and fails unless all of them succeed.
//
// The commands share one new session, which Linux schedules as one group. Otherwise their
// hundreds of processes would leave the members no CPU time, which jobs on other hosts cannot do.
func runJobs(_ context.Context, t *trial, _ *node) error {
	if !schedulesBySession() {
		fmt.Println("  warning: Linux does not schedule these processes by session, so the jobs take the members' CPU time")
	}
	var messages proc.Buffer
	cmd := exec.Command("sh", "-c", jobScript, *holdfastProgram, strconv.Itoa(*jobs))
	cmd.Env, cmd.Stderr, cmd.SysProcAttr = t.env, &messages, &syscall.SysProcAttr{Setsid: true}
	shell, input, output, err := proc.StartPiped(cmd)
	if err != nil {
		return err
	}
	defer shell.Kill()
	defer output.Close()
	lines := bufio.NewScanner(output)
	lines.Scan()
	began := time.Now()
	if err := input.Close(); err != nil {
		return err
	}
	lines.Scan()
	if failed := lines.Text(); failed != "0" {
		return fmt.Errorf("%s of %d jobs failed: %.300s", failed, *jobs, messages.String())
	}
	fmt.Printf("  %d jobs started together, and all had succeeded after %.1f s\n", *jobs, time.Since(began).Seconds())
	return nil
}

// schedulesBySession reports whether Linux's automatic groups apply to this process. They do
// not inside a cgroup with the CPU controller.
func schedulesBySession() bool {
	enabled, _ := os.ReadFile("/proc/sys/kernel/sched_autogroup_enabled")
	groups, _ := os.ReadFile("/proc/self/cgroup")
	if strings.TrimSpace(string(enabled)) != "1" {
		return false
	}
	for line := range strings.Lines(string(groups)) {
		_, rest, _ := strings.Cut(strings.TrimSpace(line), ":")
		controllers, path, _ := strings.Cut(rest, ":")
		if strings.Contains(","+controllers+",", ",cpu,") {
			return path == "/"
		}
		if _, err := os.Stat("/sys/fs/cgroup" + path + "/cpu.weight"); controllers == "" && err == nil {
			return false
		}
	}
	return true
}
