//go:build unix

package proc

import "syscall"

const sigStop, sigCont = syscall.SIGSTOP, syscall.SIGCONT

func ownGroup() *syscall.SysProcAttr { return &syscall.SysProcAttr{Setpgid: true} }
