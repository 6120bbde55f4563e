package croncmd

import (
	"slices"
	"time"

	"holdfast/internal/base/calendar"
)

// maxSpans bounds a history. Only an occurrence that is left out ends a span.
const maxSpans = 256

// A history has the occurrences that have had their turn on this replica. After a jump of the clock
// back they fall due again, and the service may have forgotten their keys.
//
// The latest one alone would not do. A clock that was once years ahead would stall the job for years.
type history []span

// A span is a series of occurrences. It ends before next.
type span struct{ first, next time.Time }

func (h *history) add(o calendar.Occurrence) {
	if last := len(*h) - 1; last >= 0 && (*h)[last].next.Equal(o.At) {
		(*h)[last].next = o.Next
		return
	}
	if len(*h) == maxSpans {
		*h = slices.Delete(*h, 0, 1)
	}
	*h = append(*h, span{o.At, o.Next})
}

func (h *history) has(o calendar.Occurrence) bool {
	return slices.ContainsFunc(*h, func(s span) bool { return !o.At.Before(s.first) && o.At.Before(s.next) })
}
