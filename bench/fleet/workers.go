package main

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"sync"
	"time"

	"holdfast/bench/internal/testbed"
	"holdfast/internal/harness/proc"
)

// startingAtOnce is how many clients may be connecting while a fleet grows.
const startingAtOnce = 50

// A tally counts the lines that workers have printed.
type tally struct {
	asked, held, late, lost, failed int
	reason                          string // of the latest loss or failure
}

// A fleet is a set of worker processes.
type fleet struct {
	workers []*proc.Process
	inputs  []io.WriteCloser

	mu    sync.Mutex
	tally tally
}

// start starts n workers. The caller must call close, also after an error.
func (f *fleet) start(program, env []string, n int) error {
	for range n {
		cmd := exec.Command(program[0], program[1:]...)
		cmd.Env, cmd.Stderr = env, os.Stderr
		worker, input, output, err := proc.StartPiped(cmd)
		if err != nil {
			return err
		}
		f.workers, f.inputs = append(f.workers, worker), append(f.inputs, input)
		go f.read(output)
	}
	return nil
}

func (f *fleet) read(output io.ReadCloser) {
	defer output.Close()
	counters := map[string]*int{"asked": &f.tally.asked, "held": &f.tally.held, "late": &f.tally.late, "lost": &f.tally.lost, "failed": &f.tally.failed}
	for lines := bufio.NewScanner(output); lines.Scan(); {
		word, reason, hasReason := strings.Cut(lines.Text(), " ")
		f.mu.Lock()
		if counter := counters[word]; counter != nil {
			*counter++
		}
		if hasReason {
			f.tally.reason = reason
		}
		f.mu.Unlock()
	}
}

func (f *fleet) counts() tally {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.tally
}

// add creates clients for n numbered locks, one in each interval unless they start more slowly.
// It waits until progress has risen by n.
func (f *fleet) add(ctx context.Context, prefix string, n int, interval time.Duration, progress func(tally) int) error {
	// On an overloaded cluster, clients can go on gaining and losing locks for a very long time.
	ctx, cancel := context.WithTimeout(ctx, time.Duration(n)*interval+2*testbed.Timeout)
	defer cancel()
	before := progress(f.counts())
	await := func(want int) error {
		if err := testbed.Poll(ctx, func() bool { return progress(f.counts())-before >= want || f.err() != nil }); err != nil {
			return fmt.Errorf("starting clients (%+v): %w", f.counts(), err)
		}
		return f.err()
	}
	began := time.Now()
	for i := range n {
		// Clients that start together would also renew together.
		due := began.Add(time.Duration(i) * interval)
		if err := testbed.Wait(ctx, time.Until(due)); err != nil {
			return err
		}
		if err := await(i - startingAtOnce); err != nil {
			return err
		}
		if _, err := fmt.Fprintf(f.inputs[i%len(f.inputs)], "%s%d\n", prefix, i); err != nil {
			return err
		}
	}
	return await(n)
}

func held(t tally) int  { return t.held }
func asked(t tally) int { return t.asked }

// err reports a worker that has exited, and so can report no loss.
func (f *fleet) err() error {
	for _, w := range f.workers {
		if !w.Running() {
			return fmt.Errorf("a worker exited: %v", w.Wait())
		}
	}
	return nil
}

func (f *fleet) pids() (pids []int) {
	for _, w := range f.workers {
		pids = append(pids, w.PID())
	}
	return pids
}

func (f *fleet) close() {
	for i, w := range f.workers {
		w.Kill()
		_ = f.inputs[i].Close()
	}
}
