package testbed

import (
	"bytes"
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"
)

// Usage is the resource use of a set of processes.
type Usage struct {
	CPU      time.Duration // user and system time of all, in steps of 10 ms
	Resident int64         // bytes of the largest
}

// ReadUsage reads the resource use of processes from Linux's /proc.
func ReadUsage(pids ...int) (u Usage, err error) {
	for _, pid := range pids {
		stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
		if err != nil {
			return u, fmt.Errorf("reading resource use: %w", err)
		}
		// Fields are numbered as in proc(5). The second is a name in parentheses.
		const first, utime, stime, rss = 3, 14, 15, 24
		fields := strings.Fields(string(stat[bytes.LastIndexByte(stat, ')')+1:]))
		field := func(i int) int64 {
			n, _ := strconv.ParseInt(fields[i-first], 10, 64) // the kernel writes decimals
			return n
		}
		u.CPU += time.Duration(field(utime)+field(stime)) * 10 * time.Millisecond
		u.Resident = max(u.Resident, field(rss)*int64(os.Getpagesize()))
	}
	return u, nil
}

// ReadMemory returns the resident bytes of a process, now and at their peak.
func ReadMemory(pid int) (now, peak int64, err error) {
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	if err != nil {
		return 0, 0, fmt.Errorf("reading memory use: %w", err)
	}
	// The two lines are adjacent, and missing once the process has exited.
	_, lines, _ := strings.Cut(string(status), "VmHWM:")
	if _, err := fmt.Sscanf(lines, "%d kB\nVmRSS: %d kB", &peak, &now); err != nil {
		return 0, 0, fmt.Errorf("reading memory use of process %d: %w", pid, err)
	}
	return now * 1024, peak * 1024, nil
}
