package main

import (
	"bufio"
	"context"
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
// a number of seconds with the pairs or jobs that it made in that time, and "hold" and
// "release" with "ok". On the engine, a second number makes all its callers use the first one's
// lock, and hold it for that many seconds.
type worker struct {
	*client
	process  *proc.Process
	input    io.Writer
	output   *bufio.Scanner
	reported int // the sum of its answers
}

// withWorkers starts a worker for each client, and kills them when measure returns.
// The result of arguments follows the mode and the address on its command line.
func withWorkers(ctx context.Context, program []string, arguments func(*client) []string, clients []*client, measure func([]*worker) error) error {
	var workers []*worker
	for _, c := range clients {
		address := "127.0.0.1:0" // unused
		if c.servers != nil {
			leader, _, err := c.servers.Elected(ctx)
			if err != nil {
				return err
			}
			address = leader.Client
		} else if c.pooler != nil {
			address = "127.0.0.1:" + c.pooler.Port()
		} else if c.engine != nil {
			address = fmt.Sprint("127.0.0.1:", c.engine.Port())
		}
		args := slices.Concat(program, []string{c.mode, address}, arguments(c))
		cmd := exec.CommandContext(ctx, args[0], args[1:]...)
		cmd.Env = append(proc.Environ(), "BENCH_TREE="+c.tree, "PYTHONPATH="+c.tree+"/clients/python/src", "NODE_EXTRA_CA_CERTS=", "no_proxy=127.0.0.1", "NO_PROXY=127.0.0.1")
		cmd.Env = append(cmd.Env, c.settings()...)
		cmd.Stderr = os.Stderr
		process, input, output, err := proc.StartPiped(cmd)
		if err != nil {
			return err
		}
		defer input.Close()
		defer output.Close()
		defer process.Kill()
		workers = append(workers, &worker{client: c, process: process, input: input, output: bufio.NewScanner(output)})
	}
	return measure(workers)
}

// settings returns the variables with which a client finds a cluster that has mutual TLS.
func (c *client) settings() []string {
	if c.servers == nil || c.servers.ClientTLS == nil {
		return nil
	}
	cert, key := c.servers.CA.Files("client")
	return []string{"HOLDFAST_SERVER=" + c.servers.Endpoints(), "HOLDFAST_CA=" + c.servers.CA.CertFile(), "HOLDFAST_CERT=" + cert, "HOLDFAST_KEY=" + key}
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
