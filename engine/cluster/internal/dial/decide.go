package dial

import (
	"slices"
	"time"
)

// budgetBurst is how many connections an address may get in quick succession.
const budgetBurst = 4

// addressState is all that [decide] knows about one address.
type addressState struct {
	ttl time.Duration // of the client's shortest lease; 0 if it has none
	// debt is the time until the budget is whole again. A connection adds one retry interval.
	debt time.Duration
	// kept is true if an open connection is free. refused is true if it leads through a load
	// balancer to a member that could not serve, so that only a new one can reach another.
	kept, refused bool
	// attempts holds the ages of the unanswered attempts, oldest first. onKept is true if the
	// newest uses a connection that has worked before.
	attempts []time.Duration
	onKept   bool
	// rivals is set if the newest attempt is an unanswered TLS handshake. It holds the age of
	// the newest attempt at each other address of which the same is true.
	rivals []time.Duration
}

// decide returns whether to use the kept connection, or else how long to wait before opening
// a new one (C7). The clients in all languages share its cases, which are in
// clients/conformance/testdata/reconnect.json.
func decide(a addressState) (reuse bool, delay time.Duration) {
	delay = max(a.debt-(budgetBurst-1)*retryInterval(a.ttl), repeatDelay(a), 0)
	if a.kept && (!a.refused || delay > 0) {
		return true, 0
	}
	return false, delay
}

// repeatDelay returns how long the unanswered attempts must still be awaited. Their server is
// frozen or busy, and answers when it can. Another attempt helps only if a proxy has lost them.
func repeatDelay(a addressState) time.Duration {
	if len(a.attempts) == 0 {
		return 0
	}
	oldest, newest := a.attempts[0], a.attempts[len(a.attempts)-1]
	repeat := repeatAfter(a.ttl, a.onKept)
	pause := max(repeat, oldest/3)
	// Several silent servers are probably all busy, so they share one repeat per pause. The
	// address that has waited longest is first; the others follow if no caller asks for it.
	if slices.ContainsFunc(a.rivals, func(age time.Duration) bool { return age > newest }) {
		pause += repeat
	}
	sinceLast := newest
	for _, age := range a.rivals {
		sinceLast = min(sinceLast, age)
	}
	return pause - sinceLast
}

// repeatAfter returns how long a first attempt must go unanswered before its address gets
// another. A kept connection has worked before, and so gets more time.
func repeatAfter(minTTL time.Duration, kept bool) time.Duration {
	limit := maxTurn
	if minTTL == 0 {
		return limit
	}
	if kept {
		limit *= 2
	}
	return min(max(minTTL/4, minTurn), limit)
}
