package main

import (
	"bytes"
	"cmp"
	"fmt"
	"io"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"time"
)

const (
	// workers is the number of jobs that run at once.
	workers = 2
	// slowestShown is the length of the lists of slow packages and tests.
	slowestShown = 20
)

// A phase starts when the one before it has ended.
type phase struct {
	name string
	jobs []job
	// background runs beside the jobs at the lowest priority, in the time that they spend waiting.
	// When it has ended, one more job uses that time.
	background job
	// required means that a failure makes the later phases pointless.
	required bool
}

// A job is a list of commands that must not overlap.
type job []command

type command struct {
	name string
	args []string
}

// timing is the duration of a phase, a command or a test.
type timing struct {
	name string
	took time.Duration
}

type report struct {
	mu                      sync.Mutex
	out                     io.Writer
	phases, commands, tests []timing
	failed                  []string
}

// run runs the phases in order, and reports whether every command succeeded.
func run(out io.Writer, phases []phase) bool {
	r := &report{out: out}
	for _, p := range phases {
		r.runPhase(p)
		if p.required && len(r.failed) > 0 {
			break
		}
	}
	r.printTimes("Slowest tests", slowest(r.tests))
	r.printTimes("Slowest packages and commands", slowest(r.commands))
	r.printTimes("Phases", r.phases)
	if len(r.failed) > 0 {
		fmt.Fprintf(out, "\nFailed:\n  %s\n", strings.Join(r.failed, "\n  "))
	}
	return len(r.failed) == 0
}

func (r *report) runPhase(p phase) {
	fmt.Fprintln(r.out, "==", p.name)
	began := time.Now()
	queue := make(chan job)
	var running sync.WaitGroup
	work := func() {
		for j := range queue {
			for _, c := range j {
				r.runCommand(c)
			}
		}
	}
	running.Go(func() {
		for _, c := range p.background {
			r.runCommand(command{c.name + " (background)", append([]string{"nice", "-n", "19"}, c.args...)})
		}
		if len(p.background) > 0 {
			work()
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
func (r *report) runCommand(c command) {
	var output bytes.Buffer
	cmd := exec.Command(c.args[0], c.args[1:]...)
	cmd.Stdout, cmd.Stderr = &output, &output
	began := time.Now()
	err := cmd.Run()
	took, res := time.Since(began), parseOutput(output.Bytes())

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
	} else if res.cached {
		status, res.tests = "cached", nil
	}
	fmt.Fprintf(r.out, "%-6s %6.1f s  %s\n", status, took.Seconds(), c.name)
	for _, name := range res.skipped {
		fmt.Fprintf(r.out, "SKIP             %s %s\n", c.name, name)
	}
	r.commands = append(r.commands, timing{c.name, took})
	for _, t := range res.tests {
		r.tests = append(r.tests, timing{c.name + " " + t.name, t.took})
	}
}

func slowest(all []timing) []timing {
	slices.SortStableFunc(all, func(a, b timing) int { return cmp.Compare(b.took, a.took) })
	return all[:min(len(all), slowestShown)]
}

func (r *report) printTimes(title string, times []timing) {
	if len(times) > 0 {
		fmt.Fprintf(r.out, "\n%s:\n", title)
	}
	for _, t := range times {
		fmt.Fprintf(r.out, "%8.1f s  %s\n", t.took.Seconds(), t.name)
	}
}
