package keywatch

import (
	"slices"
	"testing"

	"holdfast/internal/keyspace"
)

func revisions(updates []*Update) (all []int64) {
	for _, u := range updates {
		for _, e := range u.Events {
			all = append(all, e.KV.ModRevision)
		}
	}
	return all
}

// A write can wake a watch while its stream reads it outside the hub's mutex. Only a watch
// that had caught up may then skip to that write.
func TestWriteDuringAReadSkipsNoBacklog(t *testing.T) {
	store := keyspace.New()
	hub := newHub(&store)
	stream := hub.NewStream()
	handle(t, stream, Create{Cursor: keyspace.Cursor{Span: keyspace.Prefix([]byte("key"))}})
	for range 4 {
		put(t, &store, "key", batchBytes)
	}
	_, _ = hub.advance()
	updates := read(stream, 1)
	stream.dequeue() // the start of the next read
	put(t, &store, "key", 1)
	_, _ = hub.advance()
	if got := revisions(append(updates, read(stream, 100)...)); !slices.Equal(got, []int64{2, 3, 4, 5, 6}) {
		t.Errorf("got the revisions %v", got)
	}
}
