package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"
)

// event is one line of the output of go test -json.
type event struct {
	Action, Test, Output string
	Elapsed              float64 // in seconds
}

// result summarizes the output of a command.
type result struct {
	text            string   // everything except the output of tests that passed
	tests           []timing // top-level tests
	passed          []string // including subtests
	failed, skipped []string
	unfinished      []string // tests that were running when their process exited
	cached          bool
}

// parseOutput reads the events of go test -json. Any other line is kept as text.
func parseOutput(output []byte) (res result) {
	var events []event
	passed := map[string]bool{}
	longestSubtest := map[string]float64{}
	for line := range bytes.Lines(output) {
		var e event
		if json.Unmarshal(line, &e) != nil || e.Action == "" {
			e = event{Output: string(line)}
		}
		events = append(events, e)
		top, _, isSubtest := strings.Cut(e.Test, "/")
		switch {
		case e.Test == "":
			res.cached = res.cached || e.Action == "output" && strings.Contains(e.Output, "\t(cached)")
		case e.Action == "skip":
			res.skipped = append(res.skipped, e.Test)
		case e.Action == "pass" || e.Action == "fail":
			passed[e.Test] = e.Action == "pass"
			if passed[e.Test] {
				res.passed = append(res.passed, e.Test)
			}
			// The time of a test leaves out its parallel subtests.
			if longestSubtest[top] = max(longestSubtest[top], e.Elapsed); isSubtest {
				continue
			}
			res.tests = append(res.tests, timing{top, time.Duration(longestSubtest[top] * float64(time.Second))})
			if e.Action == "fail" {
				res.failed = append(res.failed, top)
			}
		}
	}
	res.unfinished = unfinishedTests(events)
	var text strings.Builder
	for _, e := range events {
		if !passed[e.Test] && !strings.HasPrefix(e.Output, "=== ") {
			text.WriteString(e.Output)
		}
	}
	res.text = text.String()
	return res
}

// checkRan returns an error unless a subtest has passed for each row.
func (res result) checkRan(rows []string) error {
	for _, row := range rows {
		if !slices.ContainsFunc(res.passed, regexp.MustCompile(namePattern(row)).MatchString) {
			return fmt.Errorf("tiers.txt: no subtest matches %s", row)
		}
	}
	return nil
}

func unfinishedTests(events []event) (running []string) {
	for _, e := range events {
		switch e.Action {
		case "run", "cont":
			running = append(running, e.Test)
		case "pause", "pass", "fail", "skip":
			running = slices.DeleteFunc(running, func(name string) bool { return name == e.Test })
		}
	}
	return running
}
