package engineconsole

import (
	"context"
	"maps"
	"sync"
	"time"
)

// readTimeout is less than the five seconds that the page waits. Tests raise it.
var readTimeout = 4 * time.Second

const (
	// errorAge is how long a failure is shared. A database that is down gets no more work than one that is up.
	errorAge = 2 * time.Second
	// mostShared is the number of keys that are kept. Further ones are read for each caller.
	mostShared = 256
)

// shared lets all viewers and scrapes use one read of each key, until that is too old.
type shared[K comparable, V any] struct {
	maxAge time.Duration
	read   func(context.Context, K) (V, error)

	mu      sync.Mutex
	results map[K]*result[V]
}

// A result's other fields are set before done is closed.
type result[V any] struct {
	done    chan struct{}
	value   V
	err     error
	expires time.Time
}

func share[K comparable, V any](maxAge time.Duration, read func(context.Context, K) (V, error)) *shared[K, V] {
	return &shared[K, V]{maxAge: maxAge, read: read, results: map[K]*result[V]{}}
}

// get returns a value that the caller must not change.
func (s *shared[K, V]) get(key K) (V, error) {
	r, isNew := s.find(key)
	if isNew {
		s.fill(r, key)
	}
	<-r.done
	return r.value, r.err
}

func (s *shared[K, V]) find(key K) (r *result[V], isNew bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.DeleteFunc(s.results, func(_ K, r *result[V]) bool { return r.hasExpired() })
	if r := s.results[key]; r != nil {
		return r, false
	}
	r = &result[V]{done: make(chan struct{})}
	if len(s.results) < mostShared {
		s.results[key] = r
	}
	return r, true
}

// fill uses no caller's context, because one viewer who leaves must not fail the others.
func (s *shared[K, V]) fill(r *result[V], key K) {
	defer close(r.done)
	ctx, cancel := context.WithTimeout(context.Background(), readTimeout)
	defer cancel()
	r.value, r.err = s.read(ctx, key)
	r.expires = time.Now().Add(s.maxAge)
	if r.err != nil {
		r.expires = time.Now().Add(errorAge)
	}
}

func (r *result[V]) hasExpired() bool {
	select {
	case <-r.done:
		return !time.Now().Before(r.expires)
	default:
		return false
	}
}

// forget makes later callers read again, even if a read is under way.
func (s *shared[K, V]) forget() {
	s.mu.Lock()
	defer s.mu.Unlock()
	clear(s.results)
}
