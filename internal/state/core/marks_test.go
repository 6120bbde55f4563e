package core

import (
	"bytes"
	"slices"
	"testing"
)

// marksOf describes the holders and waiters of a lock, as a member has them after a restart.
func marksOf(t *testing.T, s *State, lock string) (marks []string) {
	t.Helper()
	restored, err := Decode(bytes.NewReader(encoded(t, s)))
	if err != nil {
		t.Fatal(err)
	}
	v, _ := restored.Lock(lock, 10)
	for _, h := range v.Holders {
		marks = append(marks, "holds "+string(h.Kind))
		if h.Overdue {
			marks = append(marks, "overdue")
		}
	}
	for _, w := range v.Queue {
		marks = append(marks, "waits "+string(w.Kind))
	}
	return marks
}

func TestMarksFollowTheirGrant(t *testing.T) {
	s := testState()
	want := func(marks ...string) {
		t.Helper()
		if got := marksOf(t, s, "l"); !slices.Equal(got, marks) {
			t.Errorf("got %q, want %q", got, marks)
		}
	}
	do(t, s, "version 12", "open 1", "open 2", "acquire 1 0/1 l")
	mustApply(t, s, 0, Acquire{Session: 2, Request: Request{N: 1}, Lock: "l", InElection: true})
	want("holds ", "waits candidate")

	do(t, s, "version 13")
	mustApply(t, s, 0, MarkOverdue{Session: 2, Grant: 1}, MarkOverdue{Session: 1, Grant: 99})
	want("holds plain", "waits candidate")

	entry, err := EncodeEntry(Header{}, []Command{MarkOverdue{Session: 1, Grant: 1}})
	if err != nil {
		t.Fatal(err)
	}
	logged, err := DecodeEntry(1, 1, entry)
	if err != nil {
		t.Fatal(err)
	}
	mustApply(t, s, 0, logged.Commands[0], logged.Commands[0])
	want("holds plain", "overdue", "waits candidate")

	mustApply(t, s, 0, Release{Session: 1, Grant: 1})
	want("holds candidate")
	mustApply(t, s, 0, Release{Session: 2, Grant: 2})
	if s.LockCount() != 0 {
		t.Error("the free lock is still stored")
	}
}
