package main

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"time"
)

// kernelCounters are totals for the whole machine.
type kernelCounters struct {
	attempted, accepted int64 // TCP connections
	packets             int64 // TCP segments sent
	busy                time.Duration
}

// readKernel reads the counters from Linux's /proc.
func readKernel() (k kernelCounters, err error) {
	snmp, snmpErr := os.ReadFile("/proc/net/snmp")
	stat, statErr := os.ReadFile("/proc/stat")
	if err := errors.Join(snmpErr, statErr); err != nil {
		return k, err
	}
	var skip, user, nice, system, irq, softIRQ int64
	// The first line of a protocol has the names, and the second one the values.
	tcp := string(snmp[strings.LastIndex(string(snmp), "\nTcp:")+1:])
	_, snmpErr = fmt.Sscanf(tcp, "Tcp: %d %d %d %d %d %d %d %d %d %d %d",
		&skip, &skip, &skip, &skip, &k.attempted, &k.accepted, &skip, &skip, &skip, &skip, &k.packets)
	_, statErr = fmt.Sscanf(string(stat), "cpu %d %d %d %d %d %d %d", &user, &nice, &system, &skip, &skip, &irq, &softIRQ)
	k.busy = time.Duration(user+nice+system+irq+softIRQ) * 10 * time.Millisecond
	return k, errors.Join(snmpErr, statErr)
}

// readThreadTime returns the CPU time of a process's living threads. Unlike the total of
// the process, it is not rounded to 10 ms.
func readThreadTime(pid int) (total time.Duration, err error) {
	dir := fmt.Sprintf("/proc/%d/task/", pid)
	threads, err := os.ReadDir(dir)
	if err != nil {
		return 0, err
	}
	for _, thread := range threads {
		stat, err := os.ReadFile(dir + thread.Name() + "/schedstat")
		if err != nil {
			return 0, err
		}
		var used time.Duration
		if _, err := fmt.Sscan(string(stat), &used); err != nil {
			return 0, err
		}
		total += used
	}
	return total, nil
}
