//go:build integration && linux

package conformance

import (
	"cmp"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"time"

	"holdfast/internal/harness/proc"
)

const (
	runCommand = "run"
	longGrace  = "HOLDFAST_TEST_GRACE_MS=600000"
	unrecorded = "the outcome of the run may not be recorded"
	jobKey     = "monday"
	// jobPatience ends well before a lease of five minutes, and well after its keepalive.
	jobPatience = 150 * time.Second
)

var jobCallers = append(slices.Clone(languages), language{name: runCommand})

// A job is a process that does some work once for a key, and then exits.
type job interface {
	// end lets the work end, and returns what its caller was told.
	end() string
}

// startJob returns when the work is running, unless it is never to start.
func startJob(s *stage, ttl time.Duration, work ending, env []string) job {
	if s.language.name == runCommand {
		return startCommandJob(s, ttl, work, env)
	}
	a, c := s.startWith(ttl, nil, append([]string{longGrace}, env...)...), command{OnceFor: jobKey, RetryFailed: true}
	if work == neverStarts {
		return clientJob{a.begin(c), work}
	}
	return clientJob{a.hold(c), work}
}

type clientJob struct {
	*request
	work ending
}

func (j clientJob) end() string {
	switch j.work {
	case isSignalled:
		check(j.s, syscall.Kill(j.process.PID(), syscall.SIGTERM))
	case shutsDown:
		if j.s.language.json { // a Go program closes its client only after the work
			j.beginShutdown()
		}
		j.s.wantError(j.check(), "")
	case stopsOnLoss:
		j.next(j.losses)
	}
	if j.work != isSignalled && j.work != neverStarts {
		j.send(command{Op: "release", ID: j.id, Fail: j.work == raises, Exit: j.work == exits})
	}
	e, alive := j.next(j.replies)
	if !alive {
		return "died"
	}
	j.send(command{Op: "close"})
	j.input.Close()
	check(j.s, j.process.WaitOrKill(patience))
	switch {
	case e.Error != "":
		return "error: " + e.Error + " " + e.Message
	case e.Event == "released":
		return "ok"
	}
	return e.Event
}

func (j clientJob) next(events <-chan event) (e event, alive bool) {
	select {
	case e = <-events:
		return e, true
	case <-j.process.Done():
	case <-time.After(jobPatience):
		j.s.Fatal("the caller was told nothing")
	}
	return e, false
}

// beginShutdown starts to close the client, and waits until it refuses new work.
func (a *actor) beginShutdown() *request {
	closing := a.begin(command{Op: "shutdown"})
	a.s.until("new work to be refused", func() bool {
		e := a.receive(a.begin(command{WaitMs: new(0)}).replies, "failed")
		return e.Error != "Busy" && e.Error != "HeldByYou"
	})
	return closing
}

// A commandJob is a shell under holdfast run, which reads its commands from the test.
type commandJob struct {
	s       *stage
	work    ending
	cmd     *exec.Cmd
	process *proc.Process
	input   io.Writer
	output  proc.Buffer
}

func startCommandJob(s *stage, ttl time.Duration, work ending, env []string) job {
	const script = `echo working; read -r last; eval "$last"`
	stdin, input, err := os.Pipe()
	check(s, err)
	defer stdin.Close()
	s.Cleanup(func() { input.Close() })
	j := &commandJob{s: s, work: work, input: input}
	j.cmd = exec.Command(*holdfastProgram, "run", s.lock, "--once-for", jobKey, "--retry-failed",
		fmt.Sprint("--let-finish=", work == shutsDown),
		"--ttl", ttl.String(), "--wait", patience.String(), "--conflict-exit-code", "0", "--", "sh", "-c", script)
	j.cmd.Env, j.cmd.Stdin, j.cmd.Stdout, j.cmd.Stderr = append(proc.Environ(), env...), stdin, &j.output, &j.output
	j.process = must(proc.Start(j.cmd))(s)
	s.Cleanup(j.process.Kill)
	s.started()
	if work != neverStarts {
		s.until("the command to start", j.hasStarted)
	}
	return j
}

func (j *commandJob) hasStarted() bool { return strings.Contains(j.output.String(), "working\n") }

func (j *commandJob) end() string {
	if last, ok := map[ending]string{returns: "true", raises: "exit 3", exits: "kill -KILL $$"}[j.work]; ok {
		must(fmt.Fprintln(j.input, last))(j.s)
	} else if j.work == isSignalled || j.work == shutsDown {
		check(j.s, syscall.Kill(j.process.PID(), syscall.SIGTERM))
	}
	if j.work == shutsDown {
		j.s.until("the shutdown to begin", func() bool {
			return strings.Contains(j.output.String(), "letting the command finish")
		})
		must(fmt.Fprintln(j.input, "true"))(j.s)
	}
	check(j.s, j.process.WaitOrKill(jobPatience))
	switch code := j.cmd.ProcessState.ExitCode(); {
	case code != 0:
		return "error: " + cmp.Or(map[int]string{3: "WorkFailed", 79: "LockLost"}[code], fmt.Sprint(code)) + " " + j.output.String()
	case strings.Contains(j.output.String(), unrecorded):
		return "error: " + j.output.String() // the exit code stays that of the command
	case j.hasStarted():
		return "ok"
	}
	return "skipped"
}
