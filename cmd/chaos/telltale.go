//go:build linux

package main

import (
	"fmt"
	"slices"
	"strings"
)

// A telltale is what servers log when faults hit them: a fault of which no log
// tells has perhaps hit nothing.
// A line of the log counts if it has all of the texts.
type telltale struct {
	what  string
	texts []string
}

var clusterTelltales = []telltale{
	{"elections won", []string{"msg=leading "}},
	{"early elections started", []string{"starting an early election"}},
	{"snapshots sent", []string{snapshotSent}},
	{"snapshot transfers failed", []string{"sending a snapshot failed"}},
	{"exits on a full disk", []string{"holdfast: ", "no space left on device"}},
	{"handshakes refused for an expired certificate", []string{"a member's TLS handshake failed", "expired"}},
}

const snapshotSent = "a snapshot was sent"

// countTelltales returns a line of the report.
func countTelltales(telltales []telltale, logs []string) string {
	var all []string
	for _, tell := range telltales {
		n := 0
		for _, log := range logs {
			n += countLines(log, tell.texts)
		}
		all = append(all, fmt.Sprintf("%d %s", n, tell.what))
	}
	return strings.Join(all, ", ")
}

// linesWith counts the lines of a cluster's logs that have all of the texts.
func (r *run) linesWith(texts ...string) (n int) {
	for _, v := range r.servers {
		n += countLines(v.Output(), texts)
	}
	return n
}

func countLines(log string, texts []string) (n int) {
	for line := range strings.Lines(log) {
		if !slices.ContainsFunc(texts, func(text string) bool { return !strings.Contains(line, text) }) {
			n++
		}
	}
	return n
}
