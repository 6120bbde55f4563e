package drivertest

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"runtime"
	"sync"
	"testing"
	"time"

	"holdfast"
	"holdfast/internal/driver"
)

// Claims are an engine's properties as listed in docs/guides/engines.md. [Capabilities] and
// the outage suites verify them. They are not used at run time, where capabilities
// are expressed as types.
type Claims struct {
	// Engine is the name of its package, and RunsOn that of the system.
	Engine, RunsOn string
	// Queue reports whether locks are granted in request order.
	Queue bool
	// Looks is the number of times per TTL that a waiter polls; 0 if it is notified.
	Looks int
	// Probes is the number of requests per TTL that only test the connection on which a waiter is notified.
	Probes int `json:",omitzero"`
	// FreeTTLs × TTL + FreePlus bounds the time from a dead holder's last keepalive to
	// the next grant.
	FreeTTLs float64
	FreePlus time.Duration
	// Failover describes what happens to locks when the leader fails.
	Failover string
}

// Measured holds the suites' measurements.
type Measured struct {
	Claims Claims
	// Tokens reports whether grants carry fencing tokens.
	Tokens bool
	// Looks is the number of times per TTL that a waiter polled.
	Looks float64
	// FreeTTLs is the longest time, in TTLs, until a dead holder's lock was granted
	// again. TTL is that measurement's TTL, in seconds.
	FreeTTLs, TTL float64
	// Gap is the time in seconds from leader failure to the next grant; 0 if not applicable.
	Gap float64
}

// measureVariable names the folder in which the suites write what they see, a
// file for each engine.
const measureVariable = "HOLDFAST_MEASURE"

var recording sync.Mutex

// record changes the engine's file, if there is to be one.
func (c Claims) record(t testing.TB, change func(*Measured)) {
	t.Helper()
	dir := os.Getenv(measureVariable)
	if dir == "" || t.Failed() {
		return
	}
	recording.Lock()
	defer recording.Unlock()
	file := filepath.Join(dir, c.Engine+".json")
	var m Measured
	text, err := os.ReadFile(file)
	if err == nil {
		err = json.Unmarshal(text, &m)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		t.Fatal(err)
	}
	change(&m)
	m.Claims = c
	text, err = json.MarshalIndent(m, "", "\t")
	if err == nil {
		err = os.WriteFile(file, append(text, '\n'), 0o644)
	}
	if err != nil {
		t.Fatal(err)
	}
}

// seconds rounds to what is worth telling.
func seconds(d time.Duration) float64 { return round(d.Seconds()) }

func round(f float64) float64 { return math.Round(f*10) / 10 }

// Line is a new client's driver and the proxies, if any, through which it reaches its
// servers.
type Line func(testing.TB) (driver.Driver, []*Proxy)

// Capabilities measures what an engine claims. newLine is called once for each
// case; see [Fenced].
func Capabilities(t *testing.T, m Timing, c Claims, newLine func(testing.TB) Line) {
	cases := []testCase{
		{"DeadHolder", func(s *stage) { s.deadHolderCase(c) }},
		{"Waiter", func(s *stage) { s.waiterCase(c) }},
	}
	if c.Queue {
		cases = append(cases, testCase{"Queue", (*stage).queueCase})
	}
	run(t, m, cases, func(t testing.TB) any { return lineWorld{newLine(t)} })
}

// lineWorld gives clients without their proxies.
type lineWorld struct{ line Line }

func (w lineWorld) Driver(t testing.TB) driver.Driver {
	d, _ := w.line(t)
	return d
}

// A wired client is a plain one whose proxies are known.
type wired struct {
	*plain
	proxies []*Proxy
	tokens  bool // its engine has them
}

func (s *stage) wired(name string) *wired {
	s.Helper()
	var w wired
	own := *s // the same stage, where the next client is this one
	own.world = lineWorld{func(t testing.TB) (d driver.Driver, _ []*Proxy) {
		d, w.proxies = s.world.(lineWorld).line(t)
		_, w.tokens = d.(driver.Fenced)
		return d, w.proxies
	}}
	w.plain = own.plain(name)
	s.Cleanup(func() { // before the client is closed
		for _, p := range w.proxies {
			p.Restore()
		}
	})
	return &w
}

// cut has nothing pass any more.
func (w *wired) cut() {
	for _, p := range w.proxies {
		p.Cut()
	}
	if len(w.proxies) == 0 {
		w.link.Cut()
	}
}

// requests is how many came through.
func (w *wired) requests() (n int) {
	for _, p := range w.proxies {
		n += p.Requests()
	}
	return n
}

// deadHolderCase: how long the lock of a dead holder is kept from others.
func (s *stage) deadHolderCase(c Claims) {
	bound := time.Duration(c.FreeTTLs*float64(s.TTL)) + c.FreePlus
	took := make(chan time.Duration, 3)
	for i := range cap(took) {
		holder, waiter, lock := s.wired("holder"), s.plain("waiter"), fmt.Sprint(s.lock, i)
		dead, err := holder.Acquire(s.ctx, lock)
		if err != nil {
			s.Fatal(err)
		}
		go func() {
			s.pass(s.interval() + time.Duration(i)*s.interval()/3) // a keepalive is due now, or soon
			holder.cut()
			loss := watchLoss(dead.Context(), dead)
			h, err := waiter.Acquire(s.ctx, lock)
			freeAfter := time.Since(s.start) - holder.last()
			s.checkEnded(loss)
			runtime.KeepAlive(dead) // or it would be released as a dropped hold
			took <- freeAfter
			if err == nil {
				err = s.release(s.ctx, h)
			}
			if err != nil {
				s.Error(err)
			}
		}()
	}
	var most time.Duration
	for range cap(took) {
		select {
		case d := <-took:
			most = max(most, d)
		case <-time.After(2*bound + s.Slack):
			s.Fatalf("the lock of a dead holder is not free after twice the %v that are claimed", bound)
		}
	}
	if most > bound+s.Slack {
		s.Errorf("the lock of a dead holder was free after %v, and %v are claimed", most, bound)
	}
	c.record(s, func(m *Measured) { m.FreeTTLs, m.TTL = round(most.Seconds()/s.TTL.Seconds()), s.TTL.Seconds() })
}

// waiterCase: what a waiter sends, beyond what a holder does to keep its lease.
func (s *stage) waiterCase(c Claims) {
	holder, waiter := s.wired("holder"), s.wired("waiter")
	h := s.mustHold(holder.plain, s.TTL)
	queued, got := make(chan struct{}, 1), make(chan error, 1)
	go func() {
		h, err := waiter.Acquire(s.ctx, s.lock, holdfast.Queued(queued))
		if err == nil {
			err = s.release(s.ctx, h)
		}
		got <- err
	}()
	s.within(2*s.TTL, "the waiter waits", queued)
	s.pass(s.TTL / 3)                     // it has arranged itself
	most := float64(c.Looks+c.Probes) + 1 // the two keep alive at different moments
	looks := s.looks(holder, waiter)
	for tries := 1; looks > most && tries < 4; tries++ { // a line that breaks and comes back seems to look, too
		looks = min(looks, s.looks(holder, waiter))
	}
	if looks > most {
		s.Errorf("a waiter looks %.1f times in a TTL, and %d are claimed", looks, c.Looks)
	}
	if err := s.release(s.ctx, h); err != nil {
		s.Error(err)
	}
	select {
	case err := <-got:
		if err != nil {
			s.Error(err)
		}
	case <-time.After(s.TTL + s.Slack):
		s.Fatal("the waiter did not get the released lock")
	}
	c.record(s, func(m *Measured) { m.Tokens, m.Looks = waiter.tokens, round(looks) })
}

// looks is how many more requests a waiter sends than a holder, in a TTL.
func (s *stage) looks(holder, waiter *wired) float64 {
	const ttls = 2
	before := waiter.requests() - holder.requests()
	s.pass(ttls * s.TTL)
	return max(0, float64(waiter.requests()-holder.requests()-before)/ttls)
}

// queueCase: who came first is served first.
func (s *stage) queueCase() {
	lasting := s.options(s.lock) // whose lease does not run out here
	lasting.TTL = 10 * s.TTL
	h := s.mustHold(s.plainWith("holder", lasting), s.TTL)
	const waiters = 5
	order := make(chan int, waiters)
	for i := range waiters {
		p, queued := s.plainWith("waiter", lasting), make(chan struct{}, 1)
		go func() {
			h, err := p.Acquire(s.ctx, s.lock, holdfast.Queued(queued))
			if err != nil {
				s.Error(err)
				return
			}
			order <- i
			if err := s.release(s.ctx, h); err != nil {
				s.Error(err)
			}
		}()
		s.within(2*s.TTL, "the waiter waits", queued)
	}
	if err := s.release(s.ctx, h); err != nil {
		s.Error(err)
	}
	for want := range waiters {
		select {
		case got := <-order:
			if got != want {
				s.Errorf("waiter %d was served when it was the turn of %d", got, want)
			}
		case <-time.After(2*s.TTL + s.Slack):
			s.Fatal("nobody is served")
		}
	}
}
