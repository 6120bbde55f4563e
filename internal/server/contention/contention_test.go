package contention

import (
	"crypto/sha256"
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"holdfast/internal/state/core"
)

// build applies acquires of the form SESSION:LOCK[:OPTION], one per millisecond.
func build(t *testing.T, script string) *core.State {
	t.Helper()
	s, lanes := core.New(core.Config{Incarnation: 1, Version: core.LimitsVersion}), map[int]uint32{}
	for i, word := range strings.Fields(script) {
		parts := strings.Split(word+":", ":")
		id, _ := strconv.Atoi(parts[0])
		lanes[id]++
		a := core.Acquire{Session: core.SessionID(id), Request: core.Request{Lane: lanes[id], N: 1}, Lock: parts[1], Shared: parts[2] == "shared"}
		switch parts[2] {
		case "two":
			a.Limit = 2
		case "three":
			a.Limit = 3
			a.AwaitsLimit = true
		case "timed":
			a.MaxHold = time.Hour
		case "value":
			a.Value = []byte("address")
		}
		open := core.Open{ID: a.Session, SecretHash: sha256.Sum256([]byte(parts[0])), TTL: time.Hour}
		got, err := s.Apply(core.Entry{Index: uint64(i + 1), Term: 1, Header: core.Header{Clock: core.Clock(i) * 1e6}, Commands: []core.Command{open, a}})
		if err != nil || got.Results[1].Status == core.Refused {
			t.Fatalf("%s: %+v, %v", word, got.Results, err)
		}
	}
	return s
}

func analyze(s *core.State, after time.Duration) Report {
	return Analyze(s, s.Clock()+core.Clock(after), func(lock string) bool { return lock != "secret" })
}

func TestDeadlocks(t *testing.T) {
	for _, c := range []struct{ name, script, want string }{
		{"two sessions", "1:a 2:b 1:b 2:a", "a1b b2a ;"},
		{"three, and one behind them", "4:a 1:b 2:c 3:d 4:b 1:c 2:d 3:b", "b1c c2d d3b ;"},
		{"two cycles", "1:a 2:b 1:b 2:a 3:c 4:d 3:d 4:c", "a1b b2a ;c3d d4c ;"},
		{"chain", "1:a 2:b 3:c 1:b 2:c", ""},
		{"goroutines queue for one lock", "1:a 1:a 2:a 1:a", ""},
		{"goroutines queue for two locks", "1:a 1:b 1:b 1:a", ""},
		{"another goroutine acquired during the wait", "2:b 1:b 1:a 2:a", ""},
		{"standbys of two elections", "1:a:value 2:b:value 1:b:value 2:a:value", ""},
		{"a grant will time out", "1:a:timed 2:b 1:b 2:a", ""},
		{"one permit will be freed", "1:a:two 3:a:two 2:b 1:b 2:a:two", ""},
		{"one permit will be freed later", "1:a:two 3:a:two 4:c 3:c 2:b 1:b 2:a:two", ""},
		{"all permits are stuck", "1:a:two 3:a:two 2:b 1:b 3:b 2:a:two", "a1b b2a ;"},
		{"another limit needs every permit", "1:a:two 3:a:two 2:b 1:b 2:a:three", "a1b b2a ;"},
		{"a free permit behind another limit", "1:a:two 2:b 3:a:three 2:a:two 1:b", "a1b b2a ;"},
		{"one reader is stuck", "3:a:shared 1:a:shared 2:b 1:b 2:a", "a1b b2a ;"},
		{"a reader behind a writer", "1:a:shared 2:b 3:a 2:a:shared 1:b", "a1b b2a ;"},
		{"an unreadable lock", "1:a 2:secret 1:secret 2:a", ""},
	} {
		s, got := build(t, c.script), ""
		for _, d := range analyze(s, minWait).Deadlocks {
			for _, step := range d.Steps {
				got += fmt.Sprintf("%s%d%s ", step.Holds, step.Wait.Session, step.Wait.Lock)
			}
			got += ";"
		}
		if got != c.want {
			t.Errorf("%s: got %q, want %q", c.name, got, c.want)
		}
		if early := analyze(s, minWait-time.Second); early.DeadlockCount != 0 {
			t.Errorf("%s: reported before the minimum wait", c.name)
		}
	}
}

func TestQueues(t *testing.T) {
	r := analyze(build(t, "1:secret 2:secret 1:a 1:b 1:idle 2:b:value 3:a 4:a"), 0)
	if r.Waiters != 3 || r.QueueCount != 2 || r.LongestQueue != 2 || r.OldestPlain != time.Millisecond || r.OldestCandidate != 2*time.Millisecond ||
		r.Queues[0].Oldest.Lock != "b" || r.Queues[1].Oldest.Session != 3 || r.Incomplete {
		t.Errorf("got %+v", r)
	}
}

func TestLimits(t *testing.T) {
	repeat := func(format string) (script string) {
		for i := 1; i <= 500; i++ {
			script += fmt.Sprintf(format, i, i%500+1)
		}
		return script
	}
	r := analyze(build(t, repeat("%[1]d:l%[1]d ")+repeat("%d:l%d ")), minWait)
	if r.QueueCount != 500 || len(r.Queues) != maxQueues || r.Queues[0].Oldest.Lock != "l2" || r.Incomplete ||
		r.DeadlockCount != 1 || r.Deadlocks[0].Length != 500 || len(r.Deadlocks[0].Steps) != maxSteps {
		t.Errorf("a ring of 500 sessions: %+v", r)
	}
	if r = analyze(build(t, repeat("1:a%d 2:b%d ")+repeat("3:a%d 1:b%d ")), minWait); !r.Incomplete || r.DeadlockCount != 0 || r.Waiters != 1000 {
		t.Errorf("250,000 edges without a cycle: %+v", r)
	}
}
