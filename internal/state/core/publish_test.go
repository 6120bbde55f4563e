package core

import "testing"

// A put with a token stored its value for good, unless the acquire had published one too.
func TestPublishedPutEndsWithItsOwnGrant(t *testing.T) {
	h := newHosts(t)
	h.do(SetVersion{Version: RenewalVersion})
	first := h.do(Acquire{Session: 1, Request: Request{N: 1}, Lock: "pool", Limit: 2}).Grant
	second := h.do(Acquire{Session: 2, Request: Request{N: 1}, Lock: "pool", Limit: 2}).Grant
	wantValue := func(want string) {
		t.Helper()
		if v, _ := h.s.Lock("pool", 0); string(v.Value) != want {
			t.Fatalf("the value is %q, want %q", v.Value, want)
		}
	}
	for _, bad := range []Put{{}, {Token: first.Generation, Bind: true, Session: 3, Request: Request{N: 1}}} {
		bad.Lock, bad.Value, bad.Publish = "pool", []byte("bad"), true
		if r := h.do(bad); r.Status != Refused || r.Refusal.Reason != Malformed {
			t.Errorf("%+v: %s", bad, formatResult(r))
		}
	}
	h.do(Put{Lock: "pool", Value: []byte("second"), Token: second.Generation, Publish: true, Guarded: true})
	h.do(Put{Lock: "pool", Value: []byte("first"), Token: first.Generation, Publish: true, Guarded: true})
	h.do(Release{Session: 1, Grant: first.Number})
	wantValue("second")
	h.do(Release{Session: 2, Grant: second.Number})
	wantValue("")

	third := h.do(Acquire{Session: 1, Request: Request{N: 2}, Lock: "pool"}).Grant
	h.do(Put{Lock: "pool", Value: []byte("checkpoint"), Token: third.Generation})
	h.do(Release{Session: 1, Grant: third.Number})
	wantValue("checkpoint")
}

func TestPublishedPutNeedsItsVersion(t *testing.T) {
	if got := VersionOf(Put{Publish: true}); got != RenewalVersion {
		t.Errorf("it needs version %d", got)
	}
}
