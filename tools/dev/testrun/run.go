package main

import (
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"strings"
	"time"
)

// A phase starts when the one before it has ended.
type phase struct {
	name string
	jobs []job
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
	pkg         string // the import path, if the command is go test
	// tests are the Go tests to run. A matrix may be replaced by some of its rows.
	tests []string
	// prepares means that other commands need what this one installs or builds.
	prepares bool

	// background means that a stall cannot fail the command, so it runs at the lowest priority.
	background bool
	// needs names what must exist before the job starts, and provides what exists after it.
	needs    []string
	provides string
	// serial means that its tests run one at a time.
	serial bool
	// width is how many of its tests run at once, if the runner does not choose that. Otherwise it is 0.
	width int
	// small means that the package may share a go test with others, which shared then lists.
	small  bool
	shared []command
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
	q := newQueues(shareCommands(p.jobs), cores)
	ends := make(chan func()) // only this goroutine uses q
	for running := 0; ; running-- {
		for j := q.next(); j != nil; j = q.next() {
			running++
			go func() {
				succeeded := r.runJob(j, q.parallel)
				ends <- func() { q.finish(j, succeeded) }
			}()
		}
		if running == 0 {
			break
		}
		finish := <-ends
		finish()
	}
	if len(q.waiting) > 0 {
		if len(r.failed) == 0 {
			panic("the jobs of " + p.name + " need each other")
		}
		fmt.Fprintf(r.out, "%d jobs did not start, because a job that they need has failed\n", len(q.waiting))
	}
	r.phases = append(r.phases, timing{p.name, time.Since(began)})
}

func (r *report) runJob(j job, parallel int) (succeeded bool) {
	succeeded = true
	for _, c := range j {
		passed := r.runCommand(c, c.commandLine(parallel))
		succeeded = succeeded && passed
	}
	return succeeded
}

func (c command) commandLine(parallel int) []string {
	args := slices.Clone(c.args)
	if len(c.shared) > 0 {
		at := slices.Index(args, c.pkg)
		for _, other := range c.shared {
			args = slices.Insert(args, at, other.pkg)
		}
		args = append(args, "-p=1")
	}
	if c.serial {
		parallel = 1
	} else if c.width != 0 {
		parallel = c.width
	}
	if c.pkg != "" {
		args = append(args, fmt.Sprint("-parallel=", parallel))
	}
	if c.background {
		args = append([]string{"nice", "-n", "19"}, args...)
	}
	return args
}

// runCommand prints one line for a command that succeeds, and the output of one that fails.
// A failed test is printed at once.
func (r *report) runCommand(c command, args []string) (succeeded bool) {
	output := newWatcher(c, r.print)
	cmd := exec.Command(args[0], args[1:]...)
	cmd.Stdout, cmd.Stderr, cmd.Env = output, output, append(os.Environ(), c.env...)
	began := time.Now()
	err := cmd.Run()
	took := time.Since(began)
	var cpu time.Duration
	if state := cmd.ProcessState; state != nil {
		cpu = state.UserTime() + state.SystemTime()
	}

	watchers := output.finish()
	// A package that has passed is not to blame for the exit code, unless all of them have.
	allPassed := !slices.ContainsFunc(watchers, func(w *watcher) bool { return !w.packagePassed })
	r.mu.Lock()
	defer r.mu.Unlock()
	status := "cached"
	var names []string
	for _, w := range watchers {
		own := err
		if w.packagePassed && !allPassed {
			own = nil
		}
		next := r.record(w, own)
		if status == "cached" || next == "FAIL" {
			status = next
		}
		names = append(names, w.command.name)
	}
	name := strings.Join(names, ", ")
	if c.background {
		name += " (background)"
	}
	fmt.Fprintf(r.out, "%-6s %6.1f s %6.1f s CPU  %s\n", status, took.Seconds(), cpu.Seconds(), name)
	r.commands = append(r.commands, timing{name, took})
	r.addToStage(c.stage, took, cpu)
	return status != "FAIL"
}

// record adds the results of one package or make target to the report, and returns its status.
func (r *report) record(w *watcher, err error) (status string) {
	c, res := w.command, summarize(w.events)
	if err == nil {
		err = res.checkRan(c.tests)
	}
	status = "ok"
	if err != nil {
		status = "FAIL"
		fmt.Fprintf(r.out, "%s%s: %v\n", res.text, strings.Join(c.args, " "), err)
		summary := strings.Join(append([]string{c.name}, res.failed...), " ")
		if len(res.unfinished) > 0 {
			summary += "; the process exited during " + strings.Join(res.unfinished, " ")
		}
		r.failed = append(r.failed, summary)
		r.toRepeat.add(c.id, w.failedNames(res))
	} else if res.cached {
		status, res.tests = "cached", nil
	}
	for _, name := range res.skipped {
		fmt.Fprintf(r.out, "SKIP             %s %s\n", c.name, name)
	}
	r.countPassed(res.passed)
	for _, t := range res.tests {
		r.tests = append(r.tests, timing{c.name + " " + t.name, t.took})
	}
	return status
}
