package inflight

// maxSpares bounds the memory that a burst of calls leaves behind.
const maxSpares = 1024

// Spares holds up to 1,024 records for reuse. Unlike a sync.Pool it has one owner, so a
// record's channel never moves between testing/synctest bubbles.
type Spares[T any] struct{ records []*T }

// Get returns the record that was put last, or a zero one.
func (s *Spares[T]) Get() *T {
	last := len(s.records) - 1
	if last < 0 {
		return new(T)
	}
	record := s.records[last]
	s.records[last], s.records = nil, s.records[:last]
	return record
}

// Put offers a record to which nothing else refers.
func (s *Spares[T]) Put(record *T) {
	if len(s.records) < maxSpares {
		s.records = append(s.records, record)
	}
}
