package hostload

import (
	"bytes"
	"math/rand/v2"
	"os"
	"runtime"
	"strconv"
	"syscall"
	"time"
)

const (
	// busyThreadsPerCPU is the number of runnable threads above which a host is overloaded.
	busyThreadsPerCPU = 5
	// maxDelay bounds the wait, because the commands that have the turns may be stopped.
	maxDelay = 2 * time.Minute
	// The longest pause between two tries grows from minPause to maxPause.
	minPause = 50 * time.Millisecond
	maxPause = 4 * time.Second
)

func init() {
	if len(os.Args) > 1 && os.Args[1] == "run" {
		endTurn = awaitTurn("holdfast-start/"+strconv.Itoa(os.Getuid()), runtime.NumCPU(), func() bool {
			loadavg, _ := os.ReadFile("/proc/loadavg") // without the file, nothing is delayed
			return runnableThreads(loadavg) > busyThreadsPerCPU*runtime.NumCPU()
		})
	}
}

// awaitTurn waits for one of the queue's turns, for as long as the host is overloaded.
func awaitTurn(queue string, turns int, overloaded func() bool) (end func()) {
	// The limit is random, so that the commands do not all give up at the same moment.
	start, limit := time.Now(), maxDelay-rand.N(maxDelay/2)
	for time.Since(start) < limit && overloaded() {
		for turn := range turns {
			if release, err := claim(queue + "/" + strconv.Itoa(turn)); err != syscall.EADDRINUSE {
				return release // other errors must not keep a job from running
			}
		}
		waited := time.Since(start)
		<-time.After(min(rand.N(min(minPause+waited/2, maxPause)), limit-waited))
	}
	return func() {}
}

// claim binds an abstract socket address, which needs no file and is freed if the process dies.
// The socket accepts no connections. release is never nil.
func claim(name string) (release func(), err error) {
	fd, err := syscall.Socket(syscall.AF_UNIX, syscall.SOCK_STREAM|syscall.SOCK_CLOEXEC, 0)
	if err != nil {
		return func() {}, err
	}
	if err := syscall.Bind(fd, &syscall.SockaddrUnix{Name: "@" + name}); err != nil {
		_ = syscall.Close(fd)
		return func() {}, err
	}
	return func() { _ = syscall.Close(fd) }, nil
}

// runnableThreads parses /proc/loadavg: three averages, then RUNNABLE/TOTAL. It returns 0 for other text.
func runnableThreads(loadavg []byte) int {
	head, _, _ := bytes.Cut(loadavg, []byte("/"))
	n, _ := strconv.Atoi(string(head[bytes.LastIndexByte(head, ' ')+1:]))
	return n
}
