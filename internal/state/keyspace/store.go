package keyspace

import (
	"bytes"
	"slices"
	"sync/atomic"

	"holdfast/internal/state/tree"
)

const (
	degree = 16
	// versionOverhead bounds the encoding of a version's numeric fields.
	versionOverhead = 48
)

// Store is a keyspace. Any number of goroutines may read a store that nobody
// changes; see [Store.Fork].
type Store struct {
	revision int64
	keys     tree.Tree[*KeyValue] // current versions, by key
	bytes    int64                // of those
	leases   tree.Tree[lease]     // by ID
	attached tree.Tree[*KeyValue] // current versions with a lease, by lease and key
	owners   tree.Tree[Usage]     // by owner
	history
	small  bool        // see SetSmallLimits
	forked atomic.Bool // a fork owns the spare capacity of the history
}

// New returns an empty store at revision 1.
func New() *Store {
	return &Store{
		revision: 1,
		keys:     tree.New(degree, func(a, b *KeyValue) bool { return byKey(a, b) < 0 }),
		leases:   tree.New(degree, func(a, b lease) bool { return a.id < b.id }),
		attached: tree.New(degree, func(a, b *KeyValue) bool {
			return a.Lease < b.Lease || a.Lease == b.Lease && byKey(a, b) < 0
		}),
		owners:  tree.New(degree, func(a, b Usage) bool { return a.owner < b.owner }),
		history: history{first: -1, requested: -1},
	}
}

func byKey(a, b *KeyValue) int { return bytes.Compare(a.Key, b.Key) }

// Fork returns a copy to change, in constant time. The receiver must never be
// changed again, but may be read and forked concurrently.
func (s *Store) Fork() *Store {
	f := &Store{
		revision: s.revision, bytes: s.bytes, history: s.history, small: s.small,
		keys: s.keys.Fork(), leases: s.leases.Fork(), attached: s.attached.Fork(), owners: s.owners.Fork(),
	}
	if s.forked.Swap(true) {
		f.changes = slices.Clip(f.changes)
	}
	return f
}

// Revision returns the revision of the newest change.
func (s *Store) Revision() int64 { return s.revision }

// Len returns the number of keys.
func (s *Store) Len() int { return s.keys.Len() }

// Bytes returns the size of the current keys and values.
func (s *Store) Bytes() int64 { return s.bytes }

// EncodedSize returns an upper bound for the store's share of a snapshot.
func (s *Store) EncodedSize() int64 {
	return s.bytes + s.retained + versionOverhead*int64(1+s.Len()+2*len(s.changes))
}

// Get returns the current version of a key, or nil.
func (s *Store) Get(key []byte) *KeyValue {
	kv, _ := s.keys.Get(&KeyValue{Key: key})
	return kv
}

// scan visits the current keys of a span in order, until visit returns false.
func (s *Store) scan(span Span, visit func(*KeyValue) bool) {
	if !span.single() {
		tree.AscendFrom(s.keys, &KeyValue{Key: span.Key}, func(kv *KeyValue) bool { return span.endsAfter(kv.Key) && visit(kv) })
	} else if kv := s.Get(span.Key); kv != nil {
		visit(kv)
	}
}

// replace swaps the current version of a key. Either version may be nil.
func (s *Store) replace(prev, next *KeyValue) {
	s.bytes += next.size() - prev.size()
	s.charge(next, 1)
	s.charge(prev, -1)
	if prev != nil && prev.Lease != 0 {
		s.attached.Delete(prev)
		s.countKeys(prev.Lease, -1)
	}
	if next == nil {
		s.keys.Delete(prev)
		return
	}
	s.keys.ReplaceOrInsert(next)
	if next.Lease != 0 {
		s.attached.ReplaceOrInsert(next)
		s.countKeys(next.Lease, 1)
	}
}

// write replaces prev, which may be nil, at the store's revision. It copies key
// and value into one allocation, so that it does not keep a request alive.
func (s *Store) write(prev *KeyValue, key, value []byte, lease int64, owner uint64) {
	data, n := slices.Clip(slices.Concat(key, value)), len(key)
	kv := &KeyValue{Key: data[:n:n], Value: data[n:], CreateRevision: s.revision, ModRevision: s.revision, Version: 1, Lease: lease, Owner: owner}
	if prev != nil {
		kv.CreateRevision, kv.Version = prev.CreateRevision, prev.Version+1
	}
	s.replace(prev, kv)
	s.record(Event{kv, prev})
}

// remove deletes a current version at the store's revision.
func (s *Store) remove(kv *KeyValue) {
	s.replace(kv, nil)
	s.record(Event{&KeyValue{Key: kv.Key, ModRevision: s.revision}, kv})
}

// removeAll is remove for a range of consecutive versions. A large deletion holds up
// the node's loop, so it indexes the remaining keys again if that is less work.
func (s *Store) removeAll(versions []*KeyValue) {
	tombstones := make([]KeyValue, len(versions))
	s.changes = slices.Grow(s.changes, len(versions))
	rebuild := len(versions) > degree+s.Len()-len(versions)+s.leases.Len()
	for i, kv := range versions {
		if tombstones[i] = (KeyValue{Key: kv.Key, ModRevision: s.revision}); !rebuild {
			s.replace(kv, nil)
		}
		s.record(Event{&tombstones[i], kv})
	}
	if rebuild {
		s.keepOutside(versions[0], versions[len(versions)-1])
	}
}

// keepOutside drops the current versions from first to last.
func (s *Store) keepOutside(first, last *KeyValue) {
	var kept []*KeyValue
	keep := func(kv *KeyValue) bool {
		if kv != last {
			kept = append(kept, kv)
		}
		return true
	}
	s.keys.Ascend(func(kv *KeyValue) bool { return kv != first && keep(kv) })
	tree.AscendFrom(s.keys, last, keep)
	s.keys.Clear()
	s.attached.Clear()
	s.owners.Clear()
	s.bytes = 0
	for _, id := range s.Leases() {
		_, keys := s.Lease(id)
		s.countKeys(id, -keys)
	}
	for _, kv := range kept {
		s.replace(nil, kv)
	}
}

// rollBack undoes the changes after a revision. No reader may have seen them.
func (s *Store) rollBack(revision int64) {
	undone := s.since(revision + 1)
	for _, e := range slices.Backward(undone) {
		if s.retained -= e.retains(); e.Deleted() {
			s.replace(nil, e.Prev)
		} else {
			s.replace(e.KV, e.Prev)
		}
	}
	clear(undone)
	s.changes, s.revision = s.changes[:len(s.changes)-len(undone)], revision
}

// RaiseEpoch continues at a revision above all those of earlier epochs, and
// compacts there so that every watcher reloads. The caller has revoked all leases.
// start places the counter in the lower half of its range, as a fraction of 2^64.
func (s *Store) RaiseEpoch(epoch uint16, start uint64) {
	counter := max(start>>(64-counterBits+1), 1)
	s.revision = int64(epoch)<<counterBits + int64(counter)
	s.history = history{first: s.revision, requested: s.revision}
}

// Epoch returns the epoch of the store's revision.
func (s *Store) Epoch() int64 { return s.revision >> counterBits }
