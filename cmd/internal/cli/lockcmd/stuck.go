package lockcmd

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"golang.org/x/text/unicode/norm"

	"holdfast/cmd/internal/cli/exit"
	"holdfast/cmd/internal/cli/flags"
	"holdfast/engine/cluster"
)

// A stuckRule says which locks are stuck.
type stuckRule struct {
	heldOver   time.Duration // 0 for no limit
	waitedOver time.Duration
	prefix     string
	except     []string
}

// A problem is a reason why a lock is stuck.
type problem string

const (
	overdue  problem = "overdue"
	longHold problem = "long-hold"
	longWait problem = "long-wait"
)

type stuckLock struct {
	*cluster.Lock
	problems []problem
	holder   *cluster.Holder // the oldest that has a problem, or else the oldest; nil if there is none
	waited   time.Duration   // the longest wait that is a problem
}

func (s stuckLock) describe() string {
	var texts []string
	for _, p := range s.problems {
		texts = append(texts, string(p))
	}
	return strings.Join(texts, ", ")
}

// normalize checks the prefixes, and gives them the form that the names of locks have.
func (r *stuckRule) normalize() error {
	if slices.Contains(r.except, "") {
		return exit.Usagef("--except is empty, and would skip every lock")
	}
	r.prefix = norm.NFC.String(r.prefix)
	for i, prefix := range r.except {
		r.except[i] = norm.NFC.String(prefix)
	}
	for _, prefix := range append([]string{r.prefix}, r.except...) {
		if prefix == "" {
			continue
		}
		if err := flags.CheckLockName(prefix); err != nil {
			return err
		}
	}
	return nil
}

func (r stuckRule) findStuck(locks []*cluster.Lock) (stuck []stuckLock, _ error) {
	for _, l := range locks {
		if slices.ContainsFunc(r.except, func(prefix string) bool { return strings.HasPrefix(l.Name, prefix) }) {
			continue
		}
		s, err := r.judge(l)
		if err != nil {
			return nil, err
		}
		if len(s.problems) > 0 {
			stuck = append(stuck, s)
		}
	}
	return stuck, nil
}

func (r stuckRule) judge(l *cluster.Lock) (stuckLock, error) {
	s := stuckLock{Lock: l}
	note := func(p problem, h *cluster.Holder) {
		if !slices.Contains(s.problems, p) {
			s.problems = append(s.problems, p)
		}
		if s.holder == nil {
			s.holder = h
		}
	}
	oldestFirst := slices.SortedStableFunc(slices.Values(l.Holders), func(a, b cluster.Holder) int {
		return cmp.Compare(b.Held, a.Held)
	})
	for _, h := range oldestFirst {
		isLong := r.heldOver != 0 && h.Held > r.heldOver
		switch {
		case h.Overdue:
			note(overdue, &h)
		case isLong && h.Kind == "":
			return s, unknownKind(l.Name, "holder")
		case isLong && !isMeantToLast(h.Kind):
			note(longHold, &h)
		}
	}
	for _, w := range l.Queue {
		if w.Waited <= r.waitedOver || isMeantToLast(w.Kind) {
			continue
		}
		if w.Kind == "" {
			return s, unknownKind(l.Name, "waiter")
		}
		s.waited = max(s.waited, w.Waited)
		note(longWait, nil)
	}
	if s.holder == nil && len(oldestFirst) > 0 {
		s.holder = &oldestFirst[0]
	}
	return s, nil
}

func isMeantToLast(kind string) bool {
	return kind == cluster.KindCandidate || kind == cluster.KindStandby || kind == cluster.KindMinimum
}

func unknownKind(lock, role string) error {
	return fmt.Errorf("cannot check lock %q: the service does not say whether its %s is in an election; "+
		"upgrade all servers, or skip the lock with --except", lock, role)
}
