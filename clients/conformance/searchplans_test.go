//go:build integration && linux

package conformance

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"holdfast/clients/conformance/internal/history"
)

// longWait runs out only if something is wrong.
const longWait = history.Stall + 10*time.Second

// A plan says what one call of the search asks for, and what happens to it.
type plan struct {
	history.Request
	seat *seat
	// delay is the pause before the call, and holdFor the length of its work.
	delay, holdFor time.Duration
	// abandonAfter is 0 unless the call is abandoned if it is still waiting then.
	abandonAfter time.Duration
	style        style
	work         work
	fails        bool
	stay         stay
	// within is called during the work, unless it is nil.
	within func()
	mishap mishap
}

// A style is how a program takes its lock.
type style int

const (
	inBlock style = iota
	withHandle
)

// A stay says how long a holder works.
type stay int

const (
	asPlanned stay = iota
	// asAnchor lasts until the lock is lost, or the client or the run ends.
	asAnchor
	// pastMaxHold lasts until the client reports the loss.
	pastMaxHold
)

// A work is what a holder does with the ledger.
type work int

const (
	noWrite work = iota
	checkedWrite
	uncheckedWrite // only the gate can refuse it
)

// forbidsClose reports whether the client must stay open during the call. A call within the work would
// wait for the next client, which starts only after that work.
func (p plan) forbidsClose() bool { return p.within != nil }

func (s *seat) plainCall(lock string) plan {
	return plan{Request: history.Request{Locks: []string{lock}, Wait: longWait}, seat: s}
}

func between(random *rand.Rand, least, most time.Duration) time.Duration {
	return (least + time.Duration(random.Int64N(int64(most-least)))).Round(time.Millisecond)
}

func oneIn(random *rand.Rand, n int) bool { return random.IntN(n) == 0 }

func oneOf[T any](random *rand.Rand, all ...T) T { return all[random.IntN(len(all))] }

// An episode is a few waves of calls for locks that nothing else uses. A refusal then has few possible
// reasons, and a violation has a short story.
type episode struct {
	random *rand.Rand
	locks  []string
	seats  []*seat
	// terms adds what this kind of episode is about to a call for its first lock.
	terms func(*plan)
	limit int
}

func (s *search) runLane(lane int) {
	random := s.random(lane)
	for n := 1; !isClosed(s.faultsEnded); n++ {
		e := s.drawEpisode(random, fmt.Sprintf("lane%d/%d", lane, n))
		for range 1 + random.IntN(3) {
			var calls sync.WaitGroup
			for _, p := range e.drawWave() {
				calls.Go(func() { s.perform(p) })
			}
			calls.Wait()
		}
		s.probe(e)
	}
}

func (s *search) drawEpisode(random *rand.Rand, name string) *episode {
	e := &episode{random: random, locks: []string{name}, terms: func(*plan) {}}
	// A fragile lease explains many answers, so most episodes have none.
	steady := slices.DeleteFunc(slices.Clone(s.seats), (*seat).isFragile)
	e.seats = oneOf(random, s.seats, s.seats, steady, steady, steady)
	switch oneOf(random, "lock", "permits", "readers", "keys", "keys", "sets", "maximum holds") {
	case "permits":
		e.limit = 2 + random.IntN(2)
		e.terms = func(p *plan) { p.Limit = e.limit }
	case "readers":
		hasWriters := oneIn(random, 2)
		e.terms = func(p *plan) { p.Shared = !hasWriters || !oneIn(random, 3) }
	case "keys":
		e.terms = func(p *plan) {
			p.Key = oneOf(random, "monday", "monday", "monday", "tuesday")
			p.RetryFailed = oneIn(random, 3)
			p.fails = oneIn(random, 2)
		}
	case "maximum holds":
		hasReaders := !oneIn(random, 3)
		e.terms = func(p *plan) {
			p.Shared = hasReaders
			p.MaxHold = time.Second
			p.stay = oneOf(random, asPlanned, asPlanned, pastMaxHold)
		}
	case "sets":
		e.locks = []string{name + "/a", name + "/b", name + "/c"}
		e.terms = func(p *plan) {
			p.Locks = slices.Clone(e.locks)
			random.Shuffle(len(p.Locks), func(i, j int) { p.Locks[i], p.Locks[j] = p.Locks[j], p.Locks[i] })
			p.Locks = p.Locks[:1+random.IntN(len(p.Locks))]
		}
	}
	return e
}

// drawWave returns calls that run at the same time. In a burst, one client makes them all at once and
// with one wait, as a program's workers do. A client may then combine them.
func (e *episode) drawWave() (wave []plan) {
	isBurst, first := oneIn(e.random, 2), e.drawCaller()
	for range 1 + e.random.IntN(5) {
		p := first
		if !isBurst {
			p = e.drawCaller()
		}
		wave = append(wave, e.drawCall(p))
	}
	return wave
}

// drawCaller decides who calls, when, and with what wait.
func (e *episode) drawCaller() plan {
	random := e.random
	p := oneOf(random, e.seats...).plainCall(e.locks[0])
	p.delay = between(random, 0, 300*time.Millisecond)
	shortWait := between(random, time.Millisecond, oneOf(random, 30*time.Millisecond, 400*time.Millisecond))
	p.Wait = oneOf(random, 0, shortWait, longWait, longWait, history.Forever)
	return p
}

func (e *episode) drawCall(p plan) plan {
	random := e.random
	p.holdFor = oneOf(random, 0, between(random, 0, 300*time.Millisecond))
	p.style = oneOf(random, inBlock, inBlock, inBlock, withHandle)
	p.work = oneOf(random, noWrite, noWrite, checkedWrite, uncheckedWrite)
	p.fails = oneIn(random, 10)
	if oneIn(random, 6) {
		p.abandonAfter = between(random, time.Millisecond, oneOf(random, 20*time.Millisecond, 200*time.Millisecond))
	}
	e.terms(&p)
	p.fitToAdapter()
	if oneIn(random, 6) {
		p.drawMishap(random)
	}
	return p
}

// fitToAdapter leaves out what the seat's language cannot express.
func (p *plan) fitToAdapter() {
	language, isSet := p.seat.language.name, len(p.Locks) > 1
	if p.Key != "" || isSet {
		p.style = inBlock
	}
	if p.Key != "" && p.work == noWrite {
		p.work = checkedWrite
	}
	if p.Shared || p.Limit != 0 || isSet { // a gate would have to be set up for each lock's permits
		p.work = noWrite
	}
	if p.style == withHandle || isSet {
		p.fails = false
	}
	// In Go these have only their context's deadline, which is not a wait.
	if language == "go" && (isSet || (p.style == withHandle && p.Wait != 0)) {
		p.Wait = history.Forever
	}
	// Python's adapter interrupts only a block of its main thread, or a task, which would release its handle.
	isPython := language == "python-sync" || language == "python-async"
	if (isPython && p.style == withHandle) || (language == "python-sync" && p.Key != "") {
		p.abandonAfter = 0
	}
}

// probe takes each of an episode's locks, or all of its permits, after the calls have ended. Whatever a
// client has leaked is in its way. A fault can explain one wait, so it tries until the faults are over.
func (s *search) probe(e *episode) {
	p := oneOf(e.random, e.seats...).plainCall("")
	p.Limit = e.limit
	for _, lock := range e.locks {
		p.Locks = []string{lock}
		for {
			undisturbed := isClosed(s.faultsEnded)
			if s.holdTogether(p, max(e.limit, 1)) || undisturbed {
				break
			}
		}
	}
}

// holdTogether makes n calls, each within the work of the one before, and reports whether all were granted.
func (s *search) holdTogether(p plan, n int) (granted bool) {
	if n == 0 {
		return true
	}
	inner := p
	p.within = func() { granted = s.holdTogether(inner, n-1) }
	s.perform(p)
	return granted
}
