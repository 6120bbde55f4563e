// Package testwait polls for conditions that a test cannot receive as events.
package testwait

import (
	"testing"
	"time"
)

// Timeout bounds a wait for something that must happen. It is long because it
// only ends a test that has failed, and measures nothing.
const Timeout = time.Minute

// Until polls cond and fails the test if it is still false after Timeout.
func Until(t testing.TB, what string, cond func() bool) {
	t.Helper()
	Within(t, Timeout, what, cond)
}

// Within polls cond and fails the test if it is still false after limit.
func Within(t testing.TB, limit time.Duration, what string, cond func() bool) {
	t.Helper()
	for deadline := time.Now().Add(limit); ; {
		began := time.Now()
		if cond() {
			return
		}
		if began.After(deadline) {
			t.Fatalf("timed out after %v waiting for: %s", limit, what)
		}
		// An expensive condition is polled less often, so that it does not
		// starve the process that it waits for.
		<-time.After(min(max(2*time.Millisecond, time.Since(began)), 100*time.Millisecond))
	}
}
