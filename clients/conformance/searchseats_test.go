//go:build integration && linux

package conformance

import (
	"fmt"
	"slices"
	"sync"
	"time"

	"holdfast/clients/conformance/internal/history"
)

// fragileTTL is for the clients whose leases the search lets run out.
const fragileTTL = 3 * time.Second

// A seat is a host of the search. It runs one client at a time, and has its own links to the service.
type seat struct {
	search   *search
	name     string
	language language
	ttl      time.Duration
	links    []*link
	// mishap is held while the seat has a fault of its own.
	mishap sync.Mutex
	// mainThread is held by the one call that Python's threads can abandon.
	mainThread sync.Mutex

	mu sync.Mutex
	// caller is nil while the client is being replaced, and replaced is closed after that.
	caller   *caller
	replaced chan struct{}
}

// A caller is one process of a seat.
type caller struct {
	*actor
	record *history.Client
	// retired is closed when it takes no further calls.
	retired chan struct{}
	calls   sync.WaitGroup
	// These are guarded by the seat's mutex.
	needOpen int  // how many of its calls forbid closing
	killed   bool // it gets no more commands
}

func (s *search) newSeat(l language, ttl time.Duration) *seat {
	seat := &seat{search: s, name: fmt.Sprint(l.name, "-", ttl), language: l, ttl: ttl, replaced: make(chan struct{})}
	seat.links = newLinks(s.T, s.service.addrs(s.seed+len(s.seats)))
	return seat
}

func (s *seat) isFragile() bool { return s.ttl < history.LongTTL }

// startClient starts a process, and gives it to the waiting calls once it has been served.
func (s *seat) startClient() {
	defer func() { // also after a failure, so that no call waits for ever
		s.mu.Lock()
		defer s.mu.Unlock()
		close(s.replaced)
	}()
	var addrs []string
	for _, l := range s.links {
		addrs = append(addrs, l.Addr())
	}
	env, _ := s.search.service.variables(addrs)
	stage := newStage(s.search.T, s.language)
	stage.omitsLogs = true // they would bury the story of a violation
	a := stage.startWith(s.ttl, nil, append(env, "HOLDFAST_TEST_GRACE_MS=100")...)
	c := &caller{actor: a, record: &history.Client{Host: s.name, TTL: s.ttl}, retired: make(chan struct{})}
	s.awaitService(func(p plan) *history.Call { return s.converse(c, p) })
	s.mu.Lock()
	defer s.mu.Unlock()
	s.caller = c
}

// admit returns the process for a call, which must then call leave.
func (s *seat) admit(p plan) *caller {
	s.mu.Lock()
	defer s.mu.Unlock()
	for s.caller == nil {
		replaced := s.replaced
		s.mu.Unlock()
		<-replaced
		s.mu.Lock()
		if s.caller == nil && s.replaced == replaced {
			s.search.Fatal(s.name, "has no client")
		}
	}
	s.caller.calls.Add(1)
	if p.forbidsClose() {
		s.caller.needOpen++
	}
	return s.caller
}

func (s *seat) leave(c *caller, p plan) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if p.forbidsClose() {
		c.needOpen--
	}
	c.calls.Done()
}

// retire keeps further calls from the process until startClient has replaced it. The caller holds the mutex.
func (s *seat) retire() *caller {
	c := s.caller
	s.caller = nil
	s.replaced = make(chan struct{})
	close(c.retired)
	return c
}

// call makes a call with the seat's present process.
func (s *seat) call(p plan) *history.Call {
	c := s.admit(p)
	defer s.leave(c, p)
	return s.converse(c, p)
}

// awaitService makes calls for a lock of their own, until one succeeds. They are not part of the history.
func (s *seat) awaitService(call func(plan) *history.Call) {
	for deadline := time.Now().Add(2 * patience); ; <-time.After(50 * time.Millisecond) {
		last := call(s.plainCall(fmt.Sprint("served/", s.search.lastID.Add(1))))
		if last.Answer == history.Succeeded {
			return
		}
		if time.Now().After(deadline) {
			s.search.Errorf("seed %d: %s is not served: %s %s", s.search.seed, s.name, last.Answer, last.Message)
			return
		}
	}
}

// endFault records a fault, which has lasted until the seat is served again.
func (s *seat) endFault(f history.Fault) {
	f.Undone = s.search.now()
	s.awaitService(s.call)
	f.Host = s.name
	f.To = s.search.now()
	s.search.record(func(h *history.History) { h.Faults = append(h.Faults, f) })
}

// keepAnchor holds a lock throughout the run. Without one the idle session would end, and with it
// whatever the client has leaked.
func (s *seat) keepAnchor() {
	for n := 1; !isClosed(s.search.episodesEnded); n++ {
		p := s.plainCall(fmt.Sprint("anchor/", s.name, "/", n))
		p.stay = asAnchor
		s.search.perform(p)
		<-time.After(100 * time.Millisecond)
	}
}

func (s *seat) linkFaultsMetTraffic() bool {
	return slices.ContainsFunc(s.links, (*link).hasMetTraffic)
}
