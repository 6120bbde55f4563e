//go:build integration && linux

package conformance

import (
	"cmp"
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"time"

	"holdfast/internal/harness/proc"
)

// A commandHost starts holdfast run or holdfast elect for each call.
type commandHost struct {
	s    *stage
	ttl  time.Duration
	gate string // the URL of an HTTP gate or a database, or empty

	cmd            *exec.Cmd
	process        *proc.Process
	stdout, stderr *proc.Buffer
}

func (h *commandHost) begin(kind callKind) {
	wait := "--wait=" + cmp.Or(h.s.hostWait, hostWait).String()
	args := map[callKind][]string{
		lockCall:     {"run", wait},
		jobCall:      {"run", wait, "--once-for", jobKey},
		electionCall: {"elect", "--stop-on-success"},
		oncePerCall:  {"run", wait, "--once-per", "1h"},
	}[kind]
	if h.s.hostWait == withoutWait {
		args = slices.Delete(args, 1, 2)
	}
	if h.gate != "" {
		kind, _, _ := strings.Cut(h.gate, ":")
		args = append(args, "--arm", kind+"="+h.gate)
	}
	args = append(args, "--server", h.s.cluster.Endpoints(), "--ttl", h.ttl.String(), h.s.lock, "--", "echo", "worked")
	stderr := new(proc.Buffer)
	h.stdout, h.stderr = new(proc.Buffer), stderr
	h.cmd = exec.Command(*holdfastProgram, args...)
	h.cmd.Env, h.cmd.Stdout, h.cmd.Stderr = proc.Environ(), h.stdout, h.stderr
	h.process = must(proc.Start(h.cmd))(h.s)
	h.s.Cleanup(h.process.Kill)
	h.s.Cleanup(func() {
		if h.s.Failed() {
			h.s.Logf("standard error of holdfast %q:\n%s", args, stderr.String())
		}
	})
}

func (h *commandHost) runsIn() *proc.Process { return h.process }

// progress counts a command as begun once it has said what it is waiting for.
func (h *commandHost) progress() progress {
	var p progress
	select {
	case <-h.process.Done():
		switch code := h.cmd.ProcessState.ExitCode(); code {
		case 0:
			p.result = "ok"
		case 75:
			p.result = "skipped"
		default:
			p.result = fmt.Sprint("error: exit code ", code)
		}
	default:
	}
	p.began = h.stderr.String() != ""
	p.works = strings.Count(h.stdout.String(), "worked")
	return p
}
