package auth

import (
	"crypto/tls"
	"crypto/x509"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"holdfast/internal/testkit/tlstest"
)

// Operators without credentials must be on this machine.
func TestOperatorsAreOnThisMachine(t *testing.T) {
	for addr, here := range map[string]bool{
		"127.0.0.1:5": true, "[::1]:5": true, "127.9.9.9:1": true, "[::ffff:127.0.0.1]:5": true,
		"192.0.2.1:5": false, "[2001:db8::1]:5": false, "": false, "localhost:1": false, "127.0.0.1": false,
	} {
		if isLoopback(addr) != here {
			t.Errorf("%q: %v", addr, !here)
		}
	}
}

// A token kept the quotes that an env file had left, and so never matched.
func TestOperatorTokenInQuotes(t *testing.T) {
	const token = "0123456789abcdef"
	for _, form := range []string{`ann:TOKEN`, `ann:"TOKEN"`, `"ann:TOKEN"`, `'ann': 'TOKEN'`} {
		file := filepath.Join(t.TempDir(), "tokens")
		if err := os.WriteFile(file, []byte(strings.Replace(form, "TOKEN", token, 1)), 0o600); err != nil {
			t.Fatal(err)
		}
		a, err := New(Config{TokenFile: file, Logger: slog.New(slog.DiscardHandler)})
		if err != nil {
			t.Fatal(err)
		}
		for sent, want := range map[string]string{token: "ann", `"` + token + `"`: "ann", `"` + token: "", `""`: ""} {
			if got := a.Identify("127.0.0.1:5", sent, nil).TokenName; got != want {
				t.Errorf("with the line %s, %s identifies %q, want %q", form, sent, got, want)
			}
		}
	}
}

func TestOperatorTokenInTheClear(t *testing.T) {
	const token = "0123456789abcdef"
	file := filepath.Join(t.TempDir(), "tokens")
	if err := os.WriteFile(file, []byte("ann:"+token), 0o600); err != nil {
		t.Fatal(err)
	}
	a, err := New(Config{TokenFile: file, Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	for addr, clear := range map[string]bool{"127.0.0.1:5": false, "[::1]:5": false, "10.0.0.1:5": true, "nonsense": true} {
		c := a.Identify(addr, token, nil)
		if _, err := a.Operator(c); (err != nil) != clear || (c.TokenName == "") != clear {
			t.Errorf("%s: token %q, %v", addr, c.TokenName, err)
		}
	}
}

func TestForwardedCallerIsNoOperator(t *testing.T) {
	if credential, err := new(Authenticator).Operator(Caller{Addr: "127.0.0.1:5", Forwarded: true}); err == nil {
		t.Errorf("accepted as %q", credential)
	}
}

func TestExpiredCertificateIsNoOperator(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ca := tlstest.NewCA(t, "clients")
		pair, err := tls.X509KeyPair(ca.Issue(tlstest.Certificate{CommonName: "ops", NotAfter: time.Now().Add(time.Minute)}))
		if err != nil {
			t.Fatal(err)
		}
		a, chain := &Authenticator{cfg: Config{CertNames: []string{"ops"}, ClientCAs: ca.Pool}}, []*x509.Certificate{pair.Leaf}
		c := a.Identify("127.0.0.1:5", "", &tls.ConnectionState{PeerCertificates: chain, VerifiedChains: [][]*x509.Certificate{chain}})
		if _, err := a.Operator(c); err != nil {
			t.Fatal(err)
		}
		<-time.After(2 * time.Minute)
		if _, err := a.Operator(c); err == nil || !strings.Contains(err.Error(), "expired") {
			t.Errorf("after its expiry: %v", err)
		}
	})
}
