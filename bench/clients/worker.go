package main

import (
	"bufio"
	"context"
	"crypto/rand"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"time"

	"holdfast/internal/harness/proc"
)

// A worker is a process of one client. It answers each line of input with one of output:
// a number of seconds with the pairs that it made in that time, and "hold" and
// "release" with "ok".
type worker struct {
	*client
	process *proc.Process
	input   io.Writer
	output  *bufio.Scanner
}

// withWorkers starts a worker for each client, and kills them when measure returns.
func withWorkers(ctx context.Context, row comparison, clients []*client, measure func([]*worker) error) error {
	var workers []*worker
	for _, c := range clients {
		leader, _, err := c.servers.Elected(ctx)
		if err != nil {
			return err
		}
		args := slices.Concat(row.program, []string{c.mode, leader.Client, "lock-" + rand.Text()[:4], fmt.Sprint(row.callers)})
		cmd := exec.CommandContext(ctx, args[0], args[1:]...)
		cmd.Env = append(proc.Environ(), "PYTHONPATH=clients/python/src", "NODE_EXTRA_CA_CERTS=", "no_proxy=127.0.0.1", "NO_PROXY=127.0.0.1")
		cmd.Stderr = os.Stderr
		process, input, output, err := proc.StartPiped(cmd)
		if err != nil {
			return err
		}
		defer input.Close()
		defer output.Close()
		defer process.Kill()
		workers = append(workers, &worker{c, process, input, bufio.NewScanner(output)})
	}
	return measure(workers)
}

func (w *worker) ask(line string) (string, error) {
	if _, err := fmt.Fprintln(w.input, line); err != nil || !w.output.Scan() {
		return "", fmt.Errorf("%s: the worker exited: %v", w.mode, w.process.Wait())
	}
	return w.output.Text(), nil
}

// cpuTime sums the running time of the worker's threads. The 10 ms steps of
// testbed.ReadUsage are too coarse for an idle process.
func (w *worker) cpuTime() (sum time.Duration) {
	files, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/schedstat", w.process.PID())) // the pattern is valid
	for _, file := range files {
		var ran time.Duration
		text, _ := os.ReadFile(file) // the thread may have exited
		if _, err := fmt.Sscan(string(text), &ran); err == nil {
			sum += ran
		}
	}
	return sum
}
