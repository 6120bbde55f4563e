//go:build integration && linux

package conformance

import (
	"slices"

	"holdfast/fence"
)

// outcome waits until the acquire is granted or has failed.
func (r *request) outcome() event {
	r.s.Helper()
	e := r.receive(r.replies, "granted", "failed")
	r.tokens = nil // of an earlier term
	for _, text := range e.Tokens {
		r.tokens = append(r.tokens, must(fence.ParseToken(text))(r.s))
	}
	return e
}

func (r *request) granted() *request {
	r.s.Helper()
	if e := r.outcome(); e.Event != "granted" {
		r.s.Fatalf("%s could not acquire %q: %+v", r.label, r.lock, e)
	}
	return r
}

// fails requires the acquire to fail with one of the errors.
func (r *request) fails(errors ...string) event {
	r.s.Helper()
	e := r.receive(r.replies, "failed")
	r.s.wantError(e, errors...)
	return e
}

// pending requires that the acquire has no outcome yet.
func (r *request) pending() {
	r.s.Helper()
	select {
	case e := <-r.replies:
		r.s.Fatalf("%s should be waiting for %q, but sent %+v", r.label, r.lock, e)
	default:
	}
}

func (r *request) token() fence.Token { return r.tokens[0] }

func (r *request) abandon() { r.send(command{Op: "abandon", ID: r.id}) }

// call sends a command for the grant and returns its reply.
func (r *request) call(c command, reply string) event {
	r.s.Helper()
	c.ID = r.id
	r.send(c)
	return r.receive(r.replies, reply)
}

func (r *request) check() event {
	r.s.Helper()
	return r.call(command{Op: "check"}, "checked")
}

// valid requires that the client and the cluster both consider the grant held.
func (r *request) valid() {
	r.s.Helper()
	r.s.wantError(r.check(), "")
	if !slices.Contains(r.s.holders(r.lock), r.label) {
		r.s.Fatalf("%s does not hold %q on the server", r.label, r.lock)
	}
}

// invalid requires that the grant's next check fails, with one of the causes.
func (r *request) invalid(causes ...string) {
	r.s.Helper()
	if e := r.check(); e.Error != "LockLost" || !slices.Contains(causes, e.Detail) || e.RemainingMs > 0 {
		r.s.Fatalf("%s sent %+v, want LockLost with a cause in %q and no time left", r.label, e, causes)
	}
}

// lost waits until the client signals the loss by itself, with one of the causes.
func (r *request) lost(causes ...string) {
	r.s.Helper()
	if e := r.receive(r.losses, "lost"); !slices.Contains(causes, e.Detail) {
		r.s.Fatalf("%s sent %+v, want a cause in %q", r.label, e, causes)
	}
	r.invalid(causes...)
}

// leave leaves the block and returns the result.
func (r *request) leave() event {
	r.s.Helper()
	return r.call(command{Op: "release"}, "released")
}

func (r *request) release() {
	r.s.Helper()
	r.s.wantError(r.leave(), "")
}

// releaseLost leaves the block of a lost grant, which must report the loss.
func (r *request) releaseLost() {
	r.s.Helper()
	r.s.wantError(r.leave(), "LockLost")
}

// takeAway ends the grant at once, on the server or in the test double.
func (r *request) takeAway() {
	r.s.Helper()
	if r.s.language.double {
		r.send(command{Op: "lose", ID: r.id})
	} else {
		r.s.revoke(true)
	}
}
