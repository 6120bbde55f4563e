package prune

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"holdfast/fence"
)

var seeds = flag.Uint64("seeds", 1000, "number of histories in TestModel")

var (
	modelLocks   = []string{"a", "a/1", "a/2", "b/1"} // sorted
	modelDomains = []fence.Domain{{1}, {2}}
	errStopped   = errors.New("interrupted")
)

// A place is a lock or a prefix, in a domain.
type place struct {
	name   string
	domain fence.Domain
}

// A model is two lock services, their clients and one gate. Clients act at random between any
// two calls of the real Job. Beside its marks, the gate remembers what it would have without pruning.
type model struct {
	rng       *rand.Rand
	weakness  string // a rule of the database that is switched off
	violation string

	domain fence.Domain // of the service that the job asks
	last   map[fence.Domain]uint64
	held   map[place]fence.Token
	issued []fence.Token

	active                  map[string]fence.Domain
	marks, unpruned, floors map[place]uint64
	joined                  map[string]fence.Token
	snapshot                map[place]uint64 // the floors that an open transaction sees, or nil
}

func pick[T any](m *model, from []T) T { return from[m.rng.IntN(len(from))] }

func (m *model) issue(at place) fence.Token {
	m.last[at.domain]++
	return fence.Token{Lock: at.name, Domain: at.domain, Number: m.last[at.domain]}
}

func (m *model) grant(at place) fence.Token {
	m.held[at] = m.issue(at)
	m.issued = append(m.issued, m.held[at])
	return m.held[at]
}

// act runs some steps of the clients, and sometimes interrupts the job.
func (m *model) act() error {
	for range m.rng.IntN(8) {
		lock := pick(m, modelLocks)
		at := place{lock, m.active[lock]}
		switch n := m.rng.IntN(100); {
		case n < 10 || len(m.issued) == 0:
			m.grant(at)
		case n < 25:
			m.arm(m.grant(at), m.floors)
		case n < 55:
			delete(m.held, at)
		case n < 80:
			m.arm(pick(m, m.issued), m.floors)
		case n < 90 && m.snapshot == nil:
			m.snapshot = maps.Clone(m.floors)
		case n < 90:
			m.arm(pick(m, m.issued), m.snapshot)
			m.snapshot = nil
		case n < 95 && m.marks[at] > 0:
			m.joined[lock] = fence.Token{Lock: lock, Domain: at.domain, Number: m.marks[at]}
		case n < 99:
			delete(m.joined, lock)
		default:
			m.evict(at)
			m.active[lock] = pick(m, modelDomains)
			m.arm(m.grant(place{lock, m.active[lock]}), m.floors)
		}
	}
	if m.rng.IntN(40) == 0 {
		return errStopped
	}
	return nil
}

// evict finds a joined connection by the mark, as MySQL does.
func (m *model) evict(at place) {
	if t, ok := m.joined[at.name]; ok && t.Number != m.marks[at] {
		m.violation = "a joined connection survived its successor"
	}
	delete(m.joined, at.name)
}

func (m *model) arm(t fence.Token, floors map[place]uint64) {
	at := place{t.Lock, t.Domain}
	if m.active[t.Lock] != t.Domain {
		return
	}
	lowest := m.marks[at]
	for f, number := range floors {
		if m.marks[at] == 0 && strings.HasPrefix(t.Lock, f.name) && (f.domain == t.Domain || m.weakness == "floors span domains") {
			lowest = max(lowest, number)
		}
	}
	switch {
	case t.Number < lowest && m.held[at] == t:
		m.violation = "a live holder was refused"
	case t.Number < lowest:
	case t.Number < m.unpruned[at]:
		m.violation = "an old token was admitted"
	case t.Number > m.marks[at]:
		m.evict(at)
		m.marks[at], m.unpruned[at] = t.Number, t.Number
	}
}

func (m *model) NewToken(context.Context) (fence.Token, error) {
	return m.issue(place{TokenLock, m.domain}), m.act()
}

func (m *model) Held(_ context.Context, prefix string) (held []fence.Token, err error) {
	for _, lock := range modelLocks { // one page each
		if t, ok := m.held[place{lock, m.domain}]; ok && strings.HasPrefix(lock, prefix) {
			held = append(held, t)
		}
		err = m.act()
	}
	return held, err
}

func (m *model) Newest(_ context.Context, d fence.Domain) (t fence.Token, err error) {
	for _, lock := range modelLocks {
		t.Number = max(t.Number, m.marks[place{lock, d}])
	}
	return t, m.act()
}

func (m *model) SetFloor(_ context.Context, f Floor) error {
	at := place{f.Prefix, f.Domain}
	m.floors[at] = max(m.floors[at], f.Number)
	return m.act()
}

func (m *model) CheckSnapshots(context.Context) error {
	err := m.act()
	if m.snapshot != nil && !maps.Equal(m.snapshot, m.floors) && m.weakness != "snapshots are ignored" {
		return ErrBusy
	}
	return err
}

func (m *model) List(_ context.Context, f Floor, after string) (locks []Lock, err error) {
	for _, name := range modelLocks {
		l := Lock{Name: name, OtherDomain: m.active[name] != f.Domain}
		for _, d := range modelDomains {
			if number := m.marks[place{name, d}]; number > 0 {
				l.Marks++
				l.OtherDomain = l.OtherDomain || d != f.Domain
				if number < f.Number {
					l.Below++
				}
			}
		}
		if l.Marks > 0 && name >= f.Prefix && name > after && len(locks) < 2 {
			locks = append(locks, l)
		}
	}
	return locks, m.act()
}

func (m *model) Remove(_ context.Context, f Floor, locks []string) (removed int64, err error) {
	for _, lock := range locks {
		at := place{lock, f.Domain}
		_, joined := m.joined[lock]
		if m.active[lock] != f.Domain || joined && m.weakness != "joins are ignored" || m.marks[at] >= f.Number && m.weakness != "the list is trusted" {
			continue
		}
		if t, ok := m.held[at]; ok && t.Number == m.marks[at] {
			m.violation = "a live holder lost its mark"
		}
		delete(m.marks, at)
		removed++
	}
	return removed, m.act()
}

// explore returns the first violation in any history, and how many marks were removed until then.
func explore(t *testing.T, weakness string) (violation string, removed int64) {
	for seed := range *seeds {
		m := &model{
			rng: rand.New(rand.NewPCG(seed, 0)), weakness: weakness, last: map[fence.Domain]uint64{}, held: map[place]fence.Token{},
			active: map[string]fence.Domain{}, marks: map[place]uint64{}, unpruned: map[place]uint64{}, floors: map[place]uint64{}, joined: map[string]fence.Token{},
		}
		for _, lock := range modelLocks {
			m.active[lock] = modelDomains[0]
		}
		for range 20 {
			m.domain = m.active[pick(m, modelLocks)]
			job := Job{Service: m, Store: m, Prefix: pick(m, slices.Concat(modelLocks, []string{"a/"})), Wait: time.Hour, Progress: func(Result) {}, Waiting: func(error) {}}
			r, err := job.Run(t.Context())
			if err != nil && !errors.Is(err, errStopped) {
				t.Fatal(err)
			}
			removed += r.Removed
		}
		if m.violation != "" {
			return fmt.Sprintf("seed %d: %s", seed, m.violation), removed
		}
	}
	return "", removed
}

func TestModel(t *testing.T) {
	if violation, removed := explore(t, ""); violation != "" || removed < int64(*seeds) {
		t.Errorf("violation %q after removing %d marks; want none, and at least a mark for each history", violation, removed)
	}
}

func TestModelNeedsEachRule(t *testing.T) {
	for _, weakness := range []string{"floors span domains", "snapshots are ignored", "joins are ignored", "the list is trusted"} {
		violation, _ := explore(t, weakness)
		if violation == "" {
			t.Errorf("no violation if %s", weakness)
		}
		t.Logf("if %s: %s", weakness, violation)
	}
}
