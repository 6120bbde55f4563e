package mux

import (
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"holdfast/engine/cluster/internal/dial"
	"holdfast/internal/client/watchdog"
)

// holding returns the situation of holdfast run, whose lease has the given age.
func holding(age time.Duration) situation {
	l := lease{ttl: runTiming.TTL, workTime: workTime(runTiming), age: age}
	return situation{minTTL: l.ttl, leases: slices.Values([]lease{l}), hasCalls: true}
}

func TestBudgetOfASlowStream(t *testing.T) {
	ended := slices.Values([]lease{{ttl: runTiming.TTL, ending: true}})
	for name, c := range map[string]struct {
		change       func(*situation)
		probe, leave time.Duration
		seeks        bool
	}{
		"first silence":    {func(*situation) {}, 1250 * ms, 4000 * ms, false},
		"waiting caller":   {func(s *situation) { s.callerWaits = true }, 1500 * ms, 4000 * ms, true},
		"second silence":   {func(s *situation) { s.silences = 1 }, 5250 * ms, 12750 * ms, false},
		"tenth silence":    {func(s *situation) { s.silences = 9 }, 18750 * ms, 41000 * ms, false},
		"new stream":       {func(s *situation) { s.stream.served = false }, 6750 * ms, 7500 * ms, false},
		"new, forwarded":   {func(s *situation) { s.stream.served, s.stream.forwarded = false, true }, 3000 * ms, 7500 * ms, false},
		"slow to connect":  {func(s *situation) { s.stream = &streamState{connectLatency: 350 * ms} }, 3250 * ms, 4000 * ms, false},
		"slow path":        {func(s *situation) { s.stream.connectLatency = 700 * ms }, 3000 * ms, 7500 * ms, false},
		"too slow for TLS": {func(s *situation) { s.stream.connectLatency, s.stream.lastWait = 450*ms, 450*ms }, 1750 * ms, 5000 * ms, false},
		"very slow path":   {func(s *situation) { s.stream.connectLatency, s.stream.lastWait = time.Second, time.Second }, 3250 * ms, 8000 * ms, false},
		"ending session":   {func(s *situation) { s.leases = ended }, 3000 * ms, 7500 * ms, false},
		"no lease to keep": {func(s *situation) { s.minTTL, s.leases = 0, ended }, 4125 * ms, 7500 * ms, true},
	} {
		s := holding(2625 * ms)
		s.stream = &streamState{served: true, lastWait: 700 * ms, quiet: time.Second}
		c.change(&s)
		want := budget{probeAfter: c.probe, leaveAfter: c.leave, seeksSuccessor: c.seeks}
		if got := budgetFor(s); got != want {
			t.Errorf("%s: got %+v, want %+v", name, got, want)
		}
	}
}

func TestPatienceFollowsTheLease(t *testing.T) {
	for age, want := range map[time.Duration]dial.Patience{
		2 * time.Second:  {Urgency: dial.Patient, Left: 3625 * ms},
		6 * time.Second:  {Urgency: dial.Expiring},
		16 * time.Second: {Urgency: dial.Prompt},
	} {
		s := holding(age)
		if got := budgetFor(s).patience; got != want {
			t.Errorf("after %v: got %+v, want %+v", age, got, want)
		}
		s.callerWaits = true
		if got := budgetFor(s).patience; got != (dial.Patience{Urgency: dial.Prompt}) {
			t.Errorf("after %v, with a waiting caller: got %+v", age, got)
		}
	}
}

func drawDuration(t *rapid.T, label string, least, most time.Duration) time.Duration {
	const steps = 60 // over a wide range, rapid would prefer the very smallest values
	return least + (most-least)*time.Duration(rapid.IntRange(0, steps).Draw(t, label))/steps
}

// drawLease returns a lease with the default timing or with any of holdfast run, and how long
// after a renewal its work really stops.
func drawLease(t *rapid.T) (lease, time.Duration) {
	ttl := rapid.SampledFrom([]time.Duration{15, 10, 12, 20, 30, 60, 3600, 9, 4, 1}).Draw(t, "TTL") * time.Second
	timing := watchdog.Settings{TTL: ttl}
	grace := drawDuration(t, "grace", 0, ttl/2)
	if grace > 0 {
		var err error
		if timing, _, err = watchdog.ForGrace(ttl, grace); err != nil {
			t.Fatal(err)
		}
	}
	stopsAfter := ttl - timing.WithDefaults().Margin - grace
	return lease{ttl: ttl, workTime: workTime(timing), age: drawDuration(t, "age", 0, stopsAfter)}, stopsAfter
}

// However slow a server has been, the client leaves it with a quarter of the time for each
// lease's work to spare, provided that this is enough to move. If it is too late for that, the
// server gets only the silence limit.
func TestFirstSilentServerIsLeftWhileTheWorkCanBeSaved(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		s := situation{minTTL: watchdog.MaxTTL, hasCalls: true, callerWaits: rapid.Bool().Draw(t, "caller waits")}
		s.stream = &streamState{
			served:           true,
			forwarded:        rapid.Bool().Draw(t, "forwarded"),
			scarceHandshakes: rapid.Bool().Draw(t, "scarce handshakes"),
			connectLatency:   drawDuration(t, "connect latency", 0, time.Second),
			lastWait:         drawDuration(t, "last wait", 0, 10*time.Second),
			quiet:            drawDuration(t, "quiet", 0, 10*time.Second),
		}
		timeToMove := 5 * min(s.stream.connectLatency, s.stream.lastWait)
		var leases []lease
		latest := watchdog.MaxTTL // counted from the start of the silence
		for range rapid.IntRange(1, 4).Draw(t, "sessions") {
			l, stopsAfter := drawLease(t)
			if timeToMove <= l.workTime/4 {
				latest = min(latest, stopsAfter-stopsAfter/4-l.age)
			}
			l.age += s.stream.quiet
			leases = append(leases, l)
			s.minTTL = min(s.minTTL, l.ttl)
		}
		s.leases = slices.Values(leases)

		b, earliest := budgetFor(s), silenceLimit(s.minTTL, 0)
		if b.leaveAfter < earliest || b.leaveAfter > max(latest, earliest) {
			t.Fatalf("the server is left after %v; the silence limit is %v, and the work allows %v", b.leaveAfter, earliest, latest)
		}
		if s.minTTL >= longTTL && b.probeAfter > b.leaveAfter-stallDelay {
			t.Fatalf("a probe after %v has no time for its answer before %v", b.probeAfter, b.leaveAfter)
		}
	})
}
