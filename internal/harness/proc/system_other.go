//go:build !unix

package proc

import (
	"os/exec"
	"syscall"
)

// These systems cannot pause a process. Sending an invalid signal returns an error.
const sigStop, sigCont = syscall.Signal(-1), syscall.Signal(-1)

func ownGroup() *syscall.SysProcAttr { return nil }

func stopped(int) bool { return false }

// startBound starts cmd and calls wait in a new goroutine. The child outlives this process.
func startBound(cmd *exec.Cmd, _ syscall.Signal, wait func()) error {
	if err := cmd.Start(); err != nil {
		return err
	}
	go wait()
	return nil
}
