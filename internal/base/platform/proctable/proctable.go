// Package proctable reads the process table.
package proctable

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"strconv"
	"strings"
)

// A Process is one entry of the process table.
type Process struct {
	PID     int    `json:"pid"`
	Command string `json:"command"`
	Parent  int
	Group   int
	Session int
	started string // start time, only for comparison
	state   byte   // 'Z' and 'X' are dead
}

// Dead reports whether the process has exited.
func (p Process) Dead() bool { return p.state == 'Z' || p.state == 'X' || p.state == 'x' }

// Is reports whether q is the same process, and not a later one with the same ID.
func (p Process) Is(q Process) bool { return p.PID == q.PID && p.started == q.started }

// StartedBefore reports whether p is older than q. Within one tick of the clock, their IDs decide.
func (p Process) StartedBefore(q Process) bool {
	// The times are decimal numbers.
	return cmp.Or(len(p.started)-len(q.started), cmp.Compare(p.started, q.started), p.PID-q.PID) < 0
}

// Stopped reports whether a signal has stopped the process.
func (p Process) Stopped() bool { return p.state == 'T' }

// ParseStat parses /proc/PID/stat. The name in parentheses may contain any byte.
func ParseStat(pid int, stat []byte) (Process, bool) {
	open, end := bytes.IndexByte(stat, '('), bytes.LastIndexByte(stat, ')')
	if open < 0 || end < open {
		return Process{}, false
	}
	fields := strings.Fields(string(stat[end+1:]))
	if len(fields) < 20 {
		return Process{}, false
	}
	ppid, err1 := strconv.Atoi(fields[1])
	pgrp, err2 := strconv.Atoi(fields[2])
	session, err3 := strconv.Atoi(fields[3])
	if errors.Join(err1, err2, err3) != nil || len(fields[0]) != 1 {
		return Process{}, false
	}
	return Process{PID: pid, Command: string(stat[open+1 : end]), Parent: ppid, Group: pgrp, Session: session, started: fields[19], state: fields[0][0]}, true
}

// GroupMembers are the living processes of a process group.
func GroupMembers(all []Process, pgid int) []Process {
	var in []Process
	for _, p := range all {
		if p.Group == pgid && !p.Dead() {
			in = append(in, p)
		}
	}
	return in
}

const maxReported = 20

// WithCommandLines fills in the full command lines, of at most maxReported processes.
func WithCommandLines(ps []Process) []Process {
	if len(ps) > maxReported {
		ps = ps[:maxReported]
	}
	for i := range ps {
		if args, _ := Args(ps[i].PID); len(args) > 0 {
			ps[i].Command = strings.Join(args, " ")
		}
		if len(ps[i].Command) > 200 {
			ps[i].Command = strings.ToValidUTF8(ps[i].Command[:200], "") + "…"
		}
	}
	return ps
}

// Format lists processes on one line. It does not escape their command lines.
func Format(ps []Process) string {
	var parts []string
	for _, p := range ps {
		parts = append(parts, fmt.Sprintf("%d (%s)", p.PID, strings.Join(strings.Fields(p.Command), " ")))
	}
	return strings.Join(parts, ", ")
}
