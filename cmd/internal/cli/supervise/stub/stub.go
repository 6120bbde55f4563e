//go:build linux || darwin

package stub

import (
	"os"
	"strconv"
	"syscall"
)

const codeNotExecutable = 126

// The parent-death signal belongs to the main thread, to which only an init function is pinned.
// Package supervise reports invalid arguments.
func init() {
	if len(os.Args) < 6 || os.Args[1] != Command {
		return
	}
	fd, err := strconv.Atoi(os.Args[2])
	if err != nil || fd < 3 || syscall.Fstat(fd, new(syscall.Stat_t)) != nil {
		return
	}
	parent, err := strconv.Atoi(os.Args[3])
	if err != nil {
		return
	}
	os.Exit(run(fd, parent, os.Args[4], os.Args[5:]))
}

// run returns only if the command was not started.
func run(guardian, parent int, path string, argv []string) (code int) {
	syscall.CloseOnExec(guardian)
	if err := prepare(); err != nil || syscall.Getppid() != parent {
		return 1
	}
	var buf [1]byte
	_, _ = syscall.Write(guardian, buf[:]) // ready
	n, err := syscall.Read(guardian, buf[:])
	for err == syscall.EINTR {
		n, err = syscall.Read(guardian, buf[:])
	}
	if n != 1 {
		return 1 // the guardian died or canceled the start
	}
	errno, _ := syscall.Exec(path, argv, os.Environ()).(syscall.Errno)
	_, _ = syscall.Write(guardian, []byte{byte(errno)})
	return codeNotExecutable
}
