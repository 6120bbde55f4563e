package supervise

import (
	"fmt"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"holdfast/internal/proctable"
)

// guardianName is the guardian's name in the process table.
const guardianName = "holdfast-guard"

// ReapIfInit collects orphans from now on if this process is PID 1. In a container
// it inherits those of exec probes, hooks and debugging shells.
func ReapIfInit() {
	if os.Getpid() != 1 {
		return
	}
	exits := make(chan os.Signal, 1)
	signal.Notify(exits, syscall.SIGCHLD)
	go func() {
		for ; ; <-exits {
			<-time.After(100 * time.Millisecond) // let code that waits for its own child go first
			for pid := 1; pid > 0; {
				pid, _ = syscall.Wait4(-1, nil, syscall.WNOHANG, nil)
			}
		}
	}()
}

// Enclosing returns the environments of the supervised commands that this process
// descends from, innermost first. For one that belongs to another user and cannot
// be read, it substitutes the inherited environment.
func Enclosing() (envs [][]string) {
	for p, ok := proctable.Get(os.Getppid()); ok; p, ok = proctable.Get(p.Parent) {
		if p.Command != guardianName {
			continue
		}
		env := os.Environ()
		if text, err := os.ReadFile(fmt.Sprintf("/proc/%d/environ", p.PID)); err == nil {
			env = strings.Split(string(text), "\x00")
		}
		envs = append(envs, env)
	}
	return envs
}
