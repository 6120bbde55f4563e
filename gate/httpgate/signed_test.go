package httpgate_test

import (
	"context"
	"crypto/ed25519"
	"errors"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"holdfast/fence"
	"holdfast/fence/sequencer"
	"holdfast/gate/door"
	"holdfast/gate/httpgate"
)

// signing signs tokens for a gate called shop, as the lock service does.
type signing struct {
	*sequencer.Signer
	calls atomic.Int32
	now   atomic.Int64 // seconds since the start of the test
}

var epoch = time.Now().Truncate(time.Second)

func newSigning(t *testing.T) *signing {
	t.Helper()
	s, err := sequencer.NewSigner(ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize)))
	if err != nil {
		t.Fatal(err)
	}
	return &signing{Signer: s}
}

func (s *signing) clock() time.Time { return epoch.Add(time.Duration(s.now.Load()) * time.Second) }

func (s *signing) sign(_ context.Context, t fence.Token) (string, error) {
	s.calls.Add(1)
	return s.Sign(sequencer.Claims{Token: t, Audience: "shop", Issued: s.clock(), Expires: s.clock().Add(time.Minute)})
}

func (s *signing) door(t *testing.T, c door.Config) *door.Door {
	t.Helper()
	c.Verifier = &sequencer.Verifier{Keys: sequencer.NewKeys(s.Public()), Audience: "shop", Now: s.clock}
	return newDoor(t, c)
}

// A gate with a key set takes signed tokens only; after their time they go on
// where they are the mark, and raise none.
func TestSignedTokens(t *testing.T) {
	keys := newSigning(t)
	api := serve(t, keys.door(t, door.Config{}), httpgate.Options{}, false, nothing)
	text := func(n uint64) string {
		signed, err := keys.sign(t.Context(), token(n))
		if err != nil {
			t.Fatal(err)
		}
		return signed
	}
	first, second := text(33), text(34)
	for _, c := range []struct {
		after  int64
		text   string
		status int
		kind   string
	}{
		{0, token(33).String(), 403, "untrusted"},
		{0, token(fence.MaxNumber).String(), 403, "untrusted"},
		{0, first[:len(first)-9], 403, "untrusted"},
		{0, "33", 400, "malformed"},
		{0, first, 403, "unarmed"},
		{0, first, 204, ""}, // this status is that of arming
		{0, first, 200, ""},
		{60, first, 200, ""},
		{60, second, 403, "expired"},
		{0, second, 204, ""},
		{0, second, 200, ""},
		{60, second, 200, ""},
		{60, first, 409, "stale"},
	} {
		keys.now.Store(c.after)
		url := api.URL
		if c.status == http.StatusNoContent {
			url += httpgate.ArmPath
		}
		if a := ask(t, http.DefaultClient, http.MethodPost, url, tokens(c.text)); a.status != c.status || a.kind != c.kind {
			t.Errorf("%.40s after %d s: %d %s (%s); want %d %s", c.text, c.after, a.status, a.kind, a.problem.Detail, c.status, c.kind)
		}
	}
}

// A client signs once for each grant, and anew when that is too old.
func TestRemoteSigns(t *testing.T) {
	keys := newSigning(t)
	d := keys.door(t, door.Config{})
	api := serve(t, d, httpgate.Options{}, false, nothing)
	gate, err := httpgate.NewRemote(httpgate.RemoteConfig{URL: api.URL, Lock: "invoices", Logger: quiet, Sign: keys.sign})
	if err != nil {
		t.Fatal(err)
	}
	post := func(n uint64) error {
		t.Helper()
		req, err := http.NewRequest(http.MethodPost, api.URL, strings.NewReader("x"))
		if err != nil {
			t.Fatal(err)
		}
		resp, err := gate.Do(token(n), req)
		if err == nil {
			resp.Body.Close()
		}
		return err
	}
	for _, n := range []uint64{33, 34} {
		if err := errors.Join(gate.Arm(t.Context(), token(n)), post(n), post(n)); err != nil {
			t.Fatal(err)
		}
	}
	if n := keys.calls.Load(); n != 2 {
		t.Errorf("signed %d times for two grants", n)
	}
	var stale *fence.StaleError
	if err := post(33); !errors.As(err, &stale) || stale.Seen != token(34) {
		t.Errorf("the older one got %v", err)
	}
	// What was signed long ago does not arm a gate that has not seen it: another
	// is asked for.
	fresh := serve(t, keys.door(t, door.Config{}), httpgate.Options{}, false, nothing)
	api.Config.Handler = fresh.Config.Handler
	keys.now.Store(60)
	if err := errors.Join(gate.Arm(t.Context(), token(33)), post(33)); err != nil {
		t.Errorf("after its time: %v", err)
	}
}

// While the keys are not known, nothing is let in.
func TestKeysAreAway(t *testing.T) {
	source, err := sequencer.URL("http://127.0.0.1:1", sequencer.URLOptions{})
	if err != nil {
		t.Fatal(err)
	}
	keys := newSigning(t)
	d := newDoor(t, door.Config{Verifier: &sequencer.Verifier{Keys: source, Audience: "shop"}})
	api := serve(t, d, httpgate.Options{}, false, nothing)
	text, err := keys.sign(t.Context(), token(33))
	if err != nil {
		t.Fatal(err)
	}
	if a := ask(t, http.DefaultClient, http.MethodPost, api.URL, tokens(text)); a.status != http.StatusServiceUnavailable || a.kind != "failed" {
		t.Errorf("got %d %s: %s", a.status, a.kind, a.problem.Detail)
	}
}
