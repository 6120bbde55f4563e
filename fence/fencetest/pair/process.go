//go:build unix

package pair

import (
	"encoding/json"
	"fmt"
	"io"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"holdfast/fence"
	"holdfast/internal/testkit/testchild"
)

// A process is a writer as its parent sees it.
type process struct {
	cmd    *exec.Cmd
	tokens io.WriteCloser
}

// start runs this test again, in a process of its own and in the given role.
// What it tells goes to events, until it ends or quit is closed.
func start(t *testing.T, r role, events chan<- event, quit <-chan struct{}) (*process, error) {
	text, err := json.Marshal(r)
	if err != nil {
		return nil, err
	}
	reports, theirs, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	cmd := exec.Command(os.Args[0], "-test.run="+onlyThis(t.Name()), "-test.count=1", "-test.timeout=0")
	cmd.Env = append(os.Environ(), roleVariable+"="+string(text))
	cmd.ExtraFiles = []*os.File{theirs}
	cmd.Stdout, cmd.Stderr = os.Stderr, os.Stderr
	tokens, err := cmd.StdinPipe()
	if err == nil {
		err = cmd.Start()
	}
	theirs.Close()
	if err != nil {
		reports.Close()
		return nil, err
	}
	told := make(chan struct{})
	go func() {
		defer close(told)
		defer reports.Close()
		for lines := json.NewDecoder(reports); ; {
			var e event
			if err := lines.Decode(&e); err != nil {
				e = event{Writer: r.Writer, Outcome: ended, Err: err.Error()}
			}
			select {
			case events <- e:
			case <-quit:
				return
			}
			if e.Outcome == ended {
				return
			}
		}
	}()
	t.Cleanup(func() {
		_ = cmd.Process.Kill() // a stopped process dies of it too
		<-told
		_ = cmd.Wait()
	})
	return &process{cmd, tokens}, nil
}

// onlyThis is the pattern that matches the test of that name alone.
func onlyThis(name string) string {
	parts := strings.Split(name, "/")
	for i, p := range parts {
		parts[i] = "^" + regexp.QuoteMeta(p) + "$"
	}
	return strings.Join(parts, "/")
}

func (p *process) give(t fence.Token) error {
	_, err := fmt.Fprintln(p.tokens, t)
	return err
}

// stop stops the process wherever it is, and returns when the kernel says so.
func (p *process) stop() error {
	if err := p.cmd.Process.Signal(syscall.SIGSTOP); err != nil {
		return err
	}
	return testchild.WaitStopped(p.cmd.Process.Pid)
}

func (p *process) wake() error { return p.cmd.Process.Signal(syscall.SIGCONT) }
