//go:build linux

package main

import (
	"fmt"
	"slices"
	"strings"
)

// telltales are what servers log when faults hit them: a fault of which no log
// tells has perhaps hit nothing.
// A line of the log counts if it has all of the texts.
var telltales = []struct {
	what  string
	texts []string
}{
	{"elections won", []string{"msg=leading "}},
	{"early elections started", []string{"starting an early election"}},
	{"snapshots sent", []string{snapshotSent}},
	{"snapshot transfers failed", []string{"sending a snapshot failed"}},
	{"exits on a full disk", []string{"holdfast: ", "no space left on device"}},
	{"handshakes refused for an expired certificate", []string{"a member's TLS handshake failed", "expired"}},
}

const snapshotSent = "a snapshot was sent"

// tellsOf counts them.
func (r *run) tellsOf() string {
	var all []string
	for _, tell := range telltales {
		all = append(all, fmt.Sprintf("%d %s", r.linesWith(tell.texts...), tell.what))
	}
	return strings.Join(all, ", ")
}

// linesWith counts the lines of the servers' logs that have all of the texts.
func (r *run) linesWith(texts ...string) (n int) {
	for _, v := range r.servers {
		for line := range strings.Lines(v.Output()) {
			if !slices.ContainsFunc(texts, func(text string) bool { return !strings.Contains(line, text) }) {
				n++
			}
		}
	}
	return n
}
