package sequencer_test

import (
	"context"
	"crypto/ed25519"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/go-jose/go-jose/v4"

	"holdfast/fence"
	"holdfast/fence/sequencer"
)

var start = time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)

func key(n byte) ed25519.PrivateKey {
	return ed25519.NewKeyFromSeed([]byte(strings.Repeat(string('a'+rune(n)), ed25519.SeedSize)))
}

func public(n byte) ed25519.PublicKey { return key(n).Public().(ed25519.PublicKey) }

func signer(t *testing.T, n byte) *sequencer.Signer {
	t.Helper()
	s, err := sequencer.NewSigner(key(n))
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func claims(number uint64) sequencer.Claims {
	return sequencer.Claims{
		Token:    fence.Token{Domain: fence.Domain{1}, Incarnation: 0xa1, Lock: "invoices", Mode: fence.Exclusive, Number: number},
		Audience: "shop", Issued: start, Expires: start.Add(10 * time.Minute),
	}
}

func sign(t *testing.T, n byte, c sequencer.Claims) string {
	t.Helper()
	text, err := signer(t, n).Sign(c)
	if err != nil {
		t.Fatal(err)
	}
	return text
}

// verifier knows key 0, and lives at start.
func verifier(keys ...ed25519.PublicKey) *sequencer.Verifier {
	if len(keys) == 0 {
		keys = []ed25519.PublicKey{public(0)}
	}
	return &sequencer.Verifier{Keys: sequencer.NewKeys(keys...), Audience: "shop", Now: func() time.Time { return start }}
}

func TestRoundTrip(t *testing.T) {
	names := []string{"invoices", "a/b c", `"'\<>&`, "größe 🔒", strings.Repeat("\"", fence.MaxLockName), strings.Repeat("<", fence.MaxLockName)}
	for i, name := range names {
		for _, mode := range []fence.Mode{fence.Exclusive, fence.Shared, fence.Revocation} {
			c := claims(fence.MaxNumber - uint64(i))
			c.Token.Lock, c.Token.Mode, c.Token.Slot = name, mode, 1<<32-1
			c.Audience = strings.Repeat(`"`, sequencer.MaxAudience)
			text := sign(t, 0, c)
			v := verifier()
			v.Audience = c.Audience
			for range 2 { // the second time from memory
				if got, err := v.Verify(t.Context(), text); err != nil || got != c.Token {
					t.Errorf("%q: %v, %v; want %v", name, got, err, c.Token)
				}
			}
			if got, err := v.Claims(t.Context(), text); err != nil || !got.Expires.Equal(c.Expires) || !got.Issued.Equal(c.Issued) || got.Audience != c.Audience {
				t.Errorf("%q: claims %+v, %v; want %+v", name, got, err, c)
			}
			if len(text) > sequencer.MaxText || strings.ContainsFunc(text, func(r rune) bool { return r <= ' ' || r > '~' }) {
				t.Errorf("%q has %d bytes, at most %d are read, and all must be printable", text, len(text), sequencer.MaxText)
			}
		}
	}
}

// jwt signs a payload with whatever header and key an attacker likes.
func jwt(t *testing.T, alg jose.SignatureAlgorithm, key any, id, mediaType string, payload []byte, embed bool) string {
	t.Helper()
	if id != "" {
		key = jose.JSONWebKey{Key: key, KeyID: id}
	}
	o := (&jose.SignerOptions{EmbedJWK: embed}).WithType(jose.ContentType(mediaType))
	s, err := jose.NewSigner(jose.SigningKey{Algorithm: alg, Key: key}, o)
	if err != nil {
		t.Fatal(err)
	}
	signed, err := s.Sign(payload)
	if err != nil {
		t.Fatal(err)
	}
	text, err := signed.CompactSerialize()
	if err != nil {
		t.Fatal(err)
	}
	return text
}

func TestForgedIsRefused(t *testing.T) {
	good := sign(t, 0, claims(33))
	parts := strings.Split(good, ".")
	payload, err := base64.RawURLEncoding.DecodeString(parts[1])
	if err != nil {
		t.Fatal(err)
	}
	raise := []byte(strings.Replace(string(payload), `"33"`, `"9223372036854775807"`, 1))
	encode := base64.RawURLEncoding.EncodeToString
	id := sequencer.KeyID(public(0))
	der, err := x509.MarshalPKIXPublicKey(public(0))
	if err != nil {
		t.Fatal(err)
	}
	block := pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: der})
	none := encode([]byte(`{"alg":"none","kid":"`+id+`","typ":"fencing+jwt"}`)) + "." + encode(raise) + "."
	last := good[:len(good)-4] + strings.Map(func(r rune) rune {
		if r == 'A' {
			return 'B'
		}
		return 'A'
	}, good[len(good)-4:len(good)-3]) + good[len(good)-3:]
	for name, text := range map[string]string{
		"plain":                       claims(33).Token.String(),
		"empty":                       "",
		"another number":              parts[0] + "." + encode(raise) + "." + parts[2],
		"another signature":           last,
		"no signature":                parts[0] + "." + parts[1] + ".",
		"none":                        none,
		"none, with a signature":      none + parts[2],
		"HMAC by the public key":      jwt(t, jose.HS256, []byte(public(0)), id, "fencing+jwt", raise, false),
		"HMAC by the public key, PEM": jwt(t, jose.HS256, block, id, "fencing+jwt", raise, false),
		"another key by that name":    jwt(t, jose.EdDSA, key(1), id, "fencing+jwt", raise, false),
		"a key that it brings along":  jwt(t, jose.EdDSA, key(1), id, "fencing+jwt", raise, true),
		"unknown key":                 sign(t, 1, claims(33)),
		"no key named":                jwt(t, jose.EdDSA, key(0), "", "fencing+jwt", raise, false),
		"another kind of JWT":         jwt(t, jose.EdDSA, key(0), id, "at+jwt", payload, false),
		"no kind":                     jwt(t, jose.EdDSA, key(0), id, "", payload, false),
		"all in JSON":                 `{"payload":"` + parts[1] + `","protected":"` + parts[0] + `","signature":"` + parts[2] + `"}`,
		"twice":                       good + "," + good,
		"too long":                    good + strings.Repeat("A", sequencer.MaxText),
		"a blank":                     good + " ",
	} {
		v := verifier()
		if _, err := v.Verify(t.Context(), good); err != nil {
			t.Fatalf("the good one: %v", err)
		}
		got, err := v.Verify(t.Context(), text)
		if kind := fence.KindOf(err); got != (fence.Token{}) || kind != fence.KindUntrusted && kind != fence.KindMalformed {
			t.Errorf("%s: %v, %v (%s); want it not believed", name, got, err, kind)
		}
	}
	for i := range len(good) { // truncated
		if got, err := verifier().Verify(t.Context(), good[:i]); err == nil {
			t.Fatalf("the first %d of %d bytes are taken for %v", i, len(good), got)
		}
	}
}

// What the service signed, and makes no sense, is refused too.
func TestSignedNonsense(t *testing.T) {
	text, err := json.Marshal(map[string]any{"token": "33", "domain": fence.Domain{1}.String(), "incarnation": "a1", "lock": "invoices", "mode": "x", "aud": "shop", "exp": start.Unix() + 9})
	if err != nil {
		t.Fatal(err)
	}
	good := string(text)
	id := sequencer.KeyID(public(0))
	if _, err := verifier().Verify(t.Context(), jwt(t, jose.EdDSA, key(0), id, "fencing+jwt", text, false)); err != nil {
		t.Fatalf("%s: %v", good, err)
	}
	for _, change := range [][2]string{
		{`"33"`, `33`}, {`"33"`, `"0"`}, {`"33"`, `"9223372036854775808"`}, {`"33"`, `"-1"`}, {`"invoices"`, `""`}, {`"x"`, `"y"`}, {`"a1"`, `"g1"`},
		{`"domain":"01`, `"domain":"1`}, {`"exp"`, `"expires"`}, {`{`, ``},
	} {
		bad := strings.Replace(good, change[0], change[1], 1)
		if _, err := verifier().Verify(t.Context(), jwt(t, jose.EdDSA, key(0), id, "fencing+jwt", []byte(bad), false)); !errors.Is(err, fence.ErrMalformed) {
			t.Errorf("%s: %v; want ErrMalformed", bad, err)
		}
	}
	for name, bad := range map[string]func(*sequencer.Claims){
		"no token":       func(c *sequencer.Claims) { c.Token = fence.Token{} },
		"expired token":  func(c *sequencer.Claims) { c.Token.Expired = true },
		"never good":     func(c *sequencer.Claims) { c.Expires = c.Issued },
		"long audience":  func(c *sequencer.Claims) { c.Audience = strings.Repeat("a", sequencer.MaxAudience+1) },
		"broken text":    func(c *sequencer.Claims) { c.Audience = "\xff" },
		"control, in it": func(c *sequencer.Claims) { c.Audience = "a\nb" },
	} {
		c := claims(33)
		bad(&c)
		if text, err := signer(t, 0).Sign(c); !errors.Is(err, fence.ErrMalformed) {
			t.Errorf("%s: signed as %q, %v", name, text, err)
		}
	}
}

func TestAudience(t *testing.T) {
	for _, c := range []struct {
		signed, gate string
		good         bool
	}{{"shop", "shop", true}, {"", "", true}, {"shop", "", false}, {"", "shop", false}, {"shop2", "shop", false}, {"Shop", "shop", false}} {
		says := claims(33)
		says.Audience = c.signed
		v := verifier()
		v.Audience = c.gate
		if _, err := v.Verify(t.Context(), sign(t, 0, says)); (err == nil) != c.good || !c.good && !errors.Is(err, fence.ErrUntrusted) {
			t.Errorf("for %q at gate %q: %v", c.signed, c.gate, err)
		}
	}
}

// A sequencer that is replayed after its time is good at an equal mark, and
// raises none.
func TestReplayAfterExpiry(t *testing.T) {
	now := start
	v := verifier()
	v.Now = func() time.Time { return now }
	guard := fence.Guard{Gate: "shop", Lock: "invoices"}
	text, mark := sign(t, 0, claims(33)), claims(33).Token
	below := mark
	below.Number--
	for _, c := range []struct {
		after time.Duration
		seen  fence.Token
		want  fence.Verdict
		kind  fence.Kind
	}{
		{0, below, fence.Raise, fence.KindNone},
		{10*time.Minute - time.Second, below, fence.Raise, fence.KindNone},
		{10 * time.Minute, mark, fence.Accept, fence.KindNone},
		{10 * time.Minute, below, fence.Refuse, fence.KindExpired},
		{10 * time.Minute, fence.Token{}, fence.Refuse, fence.KindExpired},
		{9999 * time.Hour, mark, fence.Accept, fence.KindNone},
		{-9999 * time.Hour, below, fence.Raise, fence.KindNone}, // a clock that is wrong harms nobody
	} {
		now = start.Add(c.after)
		offered, err := v.Verify(t.Context(), text)
		if err != nil {
			t.Fatal(err)
		}
		verdict, err := fence.Judge(guard, mark.Domain, c.seen, offered, fence.ToArm)
		if verdict != c.want || fence.KindOf(err) != c.kind {
			t.Errorf("after %v at mark %v: %s, %v; want %s, %s", c.after, c.seen, verdict, err, c.want, c.kind)
		}
	}
}

// Keys are replaced with an overlap: both are known before the new one signs,
// and until the old one's sequencers are of no use.
func TestRotation(t *testing.T) {
	path := filepath.Join(t.TempDir(), "jwks.json")
	synctest.Test(t, func(t *testing.T) {
		older, newer := sign(t, 0, claims(33)), sign(t, 1, claims(34))
		v := verifier()
		v.Keys = sequencer.File(path)
		ask := func(text string, want error) {
			t.Helper()
			if _, err := v.Verify(t.Context(), text); !errors.Is(err, want) {
				t.Errorf("got %v, want %v", err, want)
			}
		}
		publish := func(keys ...ed25519.PublicKey) {
			t.Helper()
			set, err := sequencer.MarshalKeys(keys...)
			if err == nil {
				err = os.WriteFile(path, set, 0o600)
			}
			if err != nil {
				t.Fatal(err)
			}
			<-time.After(3 * time.Second)
			_, _ = v.Verify(t.Context(), older) // has it read
			synctest.Wait()
		}
		ask(older, sequencer.ErrNoKeys)
		publish(public(0))
		ask(older, nil)
		ask(newer, fence.ErrUntrusted)
		publish(public(0), public(1))
		ask(newer, nil)
		ask(older, nil)
		publish(public(1))
		ask(older, fence.ErrUntrusted)
		ask(newer, nil)
		if err := os.WriteFile(path, []byte("half a fi"), 0o600); err != nil {
			t.Fatal(err)
		}
		<-time.After(time.Hour)
		ask(newer, nil) // the keys of before stay good
	})
}

func TestParseKeys(t *testing.T) {
	set, err := sequencer.MarshalKeys(public(0), public(1))
	if err != nil {
		t.Fatal(err)
	}
	if keys, err := sequencer.ParseKeys(set); err != nil || len(keys) != 2 || !keys[sequencer.KeyID(public(1))].Equal(public(1)) {
		t.Errorf("%s gives %v, %v", set, keys, err)
	}
	private, err := json.Marshal(jose.JSONWebKeySet{Keys: []jose.JSONWebKey{{Key: key(0)}, {Key: []byte("secret")}}})
	if err != nil {
		t.Fatal(err)
	}
	for _, bad := range []string{"", "{}", `{"keys":[]}`, `{"keys":[{"kty":"OKP"}]}`, `{"keys":[{"kty":"new"}]}`, string(private), "<html>"} {
		if keys, err := sequencer.ParseKeys([]byte(bad)); !errors.Is(err, fence.ErrMalformed) {
			t.Errorf("%.80q gives %v, %v", bad, keys, err)
		}
	}
	mixed := strings.Replace(string(set), `{"keys":[`, `{"keys":[{"kty":"new","kid":"x"},`, 1)
	if keys, err := sequencer.ParseKeys([]byte(mixed)); err != nil || len(keys) != 2 {
		t.Errorf("beside a key of a kind to come: %v, %v", keys, err)
	}
}

func TestParsePrivateKey(t *testing.T) {
	der, err := x509.MarshalPKCS8PrivateKey(key(0))
	if err != nil {
		t.Fatal(err)
	}
	good := string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der}))
	if got, err := sequencer.ParsePrivateKey([]byte(good)); err != nil || !got.Equal(key(0)) {
		t.Errorf("got another key, or %v", err)
	}
	for _, bad := range []string{"", "x", good + good, strings.ReplaceAll(good, "PRIVATE", "PUBLIC"), strings.Replace(good, "MC4", "MC5", 1)} {
		if _, err := sequencer.ParsePrivateKey([]byte(bad)); !errors.Is(err, fence.ErrMalformed) {
			t.Errorf("%.60q gives %v", bad, err)
		}
	}
}

func ExampleVerifier() {
	key := ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize)) // the lock service's
	signer, err := sequencer.NewSigner(key)
	if err != nil {
		panic(err)
	}
	now := time.Now()
	text, err := signer.Sign(sequencer.Claims{
		Token:    fence.Token{Domain: fence.Domain{1}, Lock: "invoices", Mode: fence.Exclusive, Number: 33},
		Audience: "shop", Issued: now, Expires: now.Add(10 * time.Minute),
	})
	if err != nil {
		panic(err)
	}
	// A gate has the public key, and its name.
	gate := &sequencer.Verifier{Keys: sequencer.NewKeys(signer.Public()), Audience: "shop"}
	token, err := gate.Verify(context.Background(), text)
	fmt.Println(token.Number, err)
	_, err = gate.Verify(context.Background(), token.String())
	fmt.Println(errors.Is(err, fence.ErrUntrusted))
	// Output:
	// 33 <nil>
	// true
}
