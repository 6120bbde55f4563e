//go:build integration

package modeltest

import (
	"fmt"
	"regexp"
	"strings"
)

// situations are what the default histories must reach. Each pattern matches the transcript of one step.
var situations = []struct {
	name    string
	pattern *regexp.Regexp
}{
	{"a free lock is granted at once", regexp.MustCompile(`^acquire.*\n.*=> held`)},
	{"a queue of three", regexp.MustCompile(`queue \[\S+ \S+ \S+`)},
	{"a try is refused", regexp.MustCompile(`=> refused`)},
	{"a release passes the lock on", regexp.MustCompile(`(?s)^release.*waiter \S+ => held`)},
	{"a cancel passes the lock on", regexp.MustCompile(`(?s)^cancel s.*waiter \S+ => held`)},
	{"a cancel shortens a queue", regexp.MustCompile(`^cancel s.*\n.*: queue`)},
	{"a cancel overtakes its request", regexp.MustCompile(`^cancel ahead`)},
	{"the end of a session passes the lock on", regexp.MustCompile(`(?s)^end.*waiter \S+ => held`)},
	{"an expiry passes the lock on", regexp.MustCompile(`(?s)^an hour.*waiter \S+ => held`)},
	{"a keepalive finds its session lost", regexp.MustCompile(`^keepalive.*\n.*=> lost`)},
	{"a keepalive finds its lock contended", regexp.MustCompile(`and contended`)},
	{"a lost session acquires", regexp.MustCompile(`^acquire.*\n.*=> lost`)},

	{"three permits are held", regexp.MustCompile(`3 of 3 permits`)},
	{"a release passes its slot on", regexp.MustCompile(`(?s)^release.*waiter \S+ => held, slot`)},
	{"another limit waits for the holders", regexp.MustCompile(`waits for the limit`)},
	{"another limit is refused", regexp.MustCompile(`in use with limit [23]`)},
	{"a permit of a plain lock is refused", regexp.MustCompile(`in use with limit 1`)},
	{"a permit is revoked", regexp.MustCompile(`slot \d, revoked by operator`)},
	{"a reader joins others", regexp.MustCompile(`^acquire.*\n.*=> held, shared, token of`)},
	{"readers are granted together", regexp.MustCompile(`waiter \S+ => held, shared, token of`)},
	{"a reader is revoked", regexp.MustCompile(`shared.*revoked by operator`)},

	{"a held request is repeated", regexp.MustCompile(`^repeat.*\n.*=> held, attempt`)},
	{"a waiting request is repeated", regexp.MustCompile(`^repeat.*\n.*=> waiting`)},
	{"an ended request is repeated", regexp.MustCompile(`^repeat.*\n.*=> ended`)},

	{"a success refuses a retry", regexp.MustCompile(`^acquire.*retry-failed.*\n.*=> used.*succeeded`)},
	{"a failure refuses its key", regexp.MustCompile(`^acquire.*\n.*=> used.*failed`)},
	{"a loss refuses its key", regexp.MustCompile(`^acquire.*\n.*=> used.*lost`)},
	{"a running key refuses a try", regexp.MustCompile(`^acquire.*, try.*\n.*=> used.*running`)},
	{"a confirmation refuses a waiter", regexp.MustCompile(`(?s)^confirm.*waiter \S+ => used`)},
	{"an outcome refuses a waiter", regexp.MustCompile(`(?s)^release.*waiter \S+ => used`)},
	{"a confirmation is too late", regexp.MustCompile(`^confirm.*\n.*=> over`)},
	{"an outcome is too late", regexp.MustCompile(`^release.*\n.*=> over`)},
	{"a holder dies before it confirms", regexp.MustCompile(`(?s)^an hour.*failed key \S+ not-started`)},
	{"a key is refunded", regexp.MustCompile(`(?s)^refund.*not-started`)},
	{"a key is forgotten", regexp.MustCompile(`(?s)^an hour.*: forgot`)},
	{"a key is cleared", regexp.MustCompile(`=> cleared`)},
	{"a running key is not cleared", regexp.MustCompile(`=> still running`)},
	{"a retry succeeds", regexp.MustCompile(`attempt [2-9] succeeded`)},
	{"a key has a fifth attempt", regexp.MustCompile(`attempt 5`)},

	{"a run is lost by expiry", regexp.MustCompile(`cause expired`)},
	{"a run is lost with its session", regexp.MustCompile(`cause ended`)},
	{"a revoked run is released as a success", regexp.MustCompile(`(?s)^release[^\n]*\)\n.*cause operator`)},
	{"a revocation passes the lock on at once", regexp.MustCompile(`(?s)^revoke.*waiter \S+ => held`)},
	{"a keepalive reports a revocation", regexp.MustCompile(`=> open.*revoked by operator`)},
	{"a keepalive frees a revoked grant", regexp.MustCompile(`(?s)^keepalive.*(waiter \S+ => held|cause (operator|max-hold))`)},
	{"a keepalive reports a maximum hold", regexp.MustCompile(`=> open.*revoked by max-hold`)},
	{"a run is lost by its maximum hold", regexp.MustCompile(`cause max-hold`)},
	{"a run succeeds within its maximum hold", regexp.MustCompile(`^release.*max-hold.*\)\n.*=> recorded`)},

	{"a run declares its job", regexp.MustCompile(`declared 0 2`)},
	{"a declared job succeeds", regexp.MustCompile(`(?s)^release.*when it succeeded`)},
	{"a job has two failed keys", regexp.MustCompile(`2 failed keys`)},
	{"a failure is dismissed", regexp.MustCompile(`=> dismissed, [1-9]`)},
	{"a retired job runs", regexp.MustCompile(`(?s)^acquire.*job, retired, running`)},
	{"a failure to start is reported", regexp.MustCompile(`not-started by operator`)},
}

// coverage counts the steps that reached each situation.
type coverage map[string]int

func (c coverage) add(h *history) {
	for _, entry := range h.transcript {
		for _, s := range situations {
			if s.pattern.MatchString(entry) {
				c[s.name]++
			}
		}
	}
}

func (c coverage) missing() (names []string) {
	for _, s := range situations {
		if c[s.name] == 0 {
			names = append(names, s.name)
		}
	}
	return names
}

func (c coverage) String() string {
	var b strings.Builder
	for _, s := range situations {
		fmt.Fprintf(&b, "%6d  %s\n", c[s.name], s.name)
	}
	return b.String()
}
