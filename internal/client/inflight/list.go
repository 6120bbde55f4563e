package inflight

import "iter"

// A List keeps records in the order in which they were added. Each record contains the
// [Link] by which it belongs to the list.
type List[T any] struct {
	first, last *Link[T]
	len         int
}

// A Link is a record's place in at most one [List].
type Link[T any] struct {
	record     *T // nil unless it is in a list
	prev, next *Link[T]
}

// Len returns the number of records.
func (l *List[T]) Len() int { return l.len }

// First returns the oldest record, or nil.
func (l *List[T]) First() *T {
	if l.first == nil {
		return nil
	}
	return l.first.record
}

// Add appends a record by a link that is in no list.
func (l *List[T]) Add(link *Link[T], record *T) {
	*link = Link[T]{record: record, prev: l.last}
	if l.last == nil {
		l.first = link
	} else {
		l.last.next = link
	}
	l.last = link
	l.len++
}

// Remove takes out a link, which must be in this list or in none.
func (l *List[T]) Remove(link *Link[T]) {
	if link.record == nil {
		return
	}
	if link.prev == nil {
		l.first = link.next
	} else {
		link.prev.next = link.next
	}
	if link.next == nil {
		l.last = link.prev
	} else {
		link.next.prev = link.prev
	}
	*link = Link[T]{}
	l.len--
}

// All yields the records, oldest first. The loop may remove the current record, but no other.
func (l *List[T]) All() iter.Seq[*T] {
	return func(yield func(*T) bool) {
		for link := l.first; link != nil; {
			record := link.record
			if link = link.next; !yield(record) {
				return
			}
		}
	}
}
