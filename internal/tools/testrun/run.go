package main

import (
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"time"
)

// testsPerCore is how many tests run at once for each core. They often wait, but with more of
// them the servers that they start miss short leases.
const testsPerCore = 2

// concurrency returns how many of a phase's jobs run at once, and how many parallel tests each
// may run. A job runs on each core, and fewer jobs get more parallel tests.
func concurrency(cores, jobs int) (workers, parallel int) {
	workers = max(min(cores, jobs), testsPerCore)
	return workers, min(cores, testsPerCore*cores/workers)
}

// A phase starts when the one before it has ended.
type phase struct {
	name string
	jobs []job
	// background runs beside the jobs at the lowest priority, in the time that they spend waiting.
	background job
	// required means that a failure makes the later phases pointless.
	required bool
	// loaded means that other work competes for every processor.
	loaded bool
}

// A job is a list of commands that must not overlap.
type job []command

type command struct {
	id          string // a package's folder or a make target
	name, stage string
	args, env   []string
	isGoTest    bool
	// tests are the Go tests to run. A matrix may be replaced by some of its rows.
	tests []string
	// prepares means that other commands need what this one installs or builds.
	prepares bool
}

// run runs the phases in order, and returns what failed.
func run(out io.Writer, phases []phase, cores int, timings bool) subset {
	r := &report{out: out, stages: map[string]usage{}, toRepeat: subset{}}
	for _, p := range phases {
		r.runPhase(p, cores)
		if p.required && len(r.failed) > 0 {
			break
		}
	}
	if timings {
		r.printTimings()
	}
	r.printSummary()
	return r.toRepeat
}

func (r *report) runPhase(p phase, cores int) {
	fmt.Fprintln(r.out, "==", p.name)
	began := time.Now()
	if p.loaded {
		stop := startLoad()
		defer stop()
	}
	workers, parallel := concurrency(cores, len(p.jobs))
	queue := make(chan job)
	var running sync.WaitGroup
	work := func() {
		for j := range queue {
			for _, c := range j {
				if c.isGoTest {
					c.args = append(slices.Clone(c.args), fmt.Sprint("-parallel=", parallel))
				}
				r.runCommand(c)
			}
		}
	}
	running.Go(func() {
		for _, c := range p.background {
			c.name += " (background)"
			c.args = append([]string{"nice", "-n", "19"}, c.args...)
			r.runCommand(c)
		}
	})
	for range workers {
		running.Go(work)
	}
	for _, j := range p.jobs {
		queue <- j
	}
	close(queue)
	running.Wait()
	r.phases = append(r.phases, timing{p.name, time.Since(began)})
}

// runCommand prints one line for a command that succeeds, and the output of one that fails.
// A failed test is printed at once.
func (r *report) runCommand(c command) {
	output := newWatcher(c, r.print)
	cmd := exec.Command(c.args[0], c.args[1:]...)
	cmd.Stdout, cmd.Stderr, cmd.Env = output, output, append(os.Environ(), c.env...)
	began := time.Now()
	err := cmd.Run()
	took, res := time.Since(began), summarize(output.finish())
	if err == nil {
		err = res.checkRan(c.tests)
	}
	var cpu time.Duration
	if state := cmd.ProcessState; state != nil {
		cpu = state.UserTime() + state.SystemTime()
	}

	r.mu.Lock()
	defer r.mu.Unlock()
	status := "ok"
	if err != nil {
		status = "FAIL"
		fmt.Fprintf(r.out, "%s%s: %v\n", res.text, strings.Join(c.args, " "), err)
		summary := strings.Join(append([]string{c.name}, res.failed...), " ")
		if len(res.unfinished) > 0 {
			summary += "; the process exited during " + strings.Join(res.unfinished, " ")
		}
		r.failed = append(r.failed, summary)
		r.toRepeat.add(c.id, output.failedNames(res))
	} else if res.cached {
		status, res.tests = "cached", nil
	}
	fmt.Fprintf(r.out, "%-6s %6.1f s %6.1f s CPU  %s\n", status, took.Seconds(), cpu.Seconds(), c.name)
	for _, name := range res.skipped {
		fmt.Fprintf(r.out, "SKIP             %s %s\n", c.name, name)
	}
	r.countPassed(res.passed)
	r.commands = append(r.commands, timing{c.name, took})
	r.addToStage(c.stage, took, cpu)
	for _, t := range res.tests {
		r.tests = append(r.tests, timing{c.name + " " + t.name, t.took})
	}
}
