//go:build integration && linux

package frameworktest

import (
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"

	"holdfast"
	"holdfast/gate/httpgate"
)

func TestPagesClientSendsItsSecret(t *testing.T) {
	endpoint := httpgate.Endpoint(newDoor(t, gated))
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Authorization") != "Bearer right" {
			w.WriteHeader(http.StatusUnauthorized)
			return
		}
		endpoint.ServeHTTP(w, r)
	}))
	defer server.Close()
	for _, secret := range []string{"wrong", "right"} {
		_, err := newLocker(t).Acquire(t.Context(), lock, holdfast.Arm(must(shopGate(server.URL, secret))(t)), holdfast.UntilClose())
		if (err == nil) != (secret == "right") {
			t.Errorf("with the %s secret: got %v", secret, err)
		}
	}
	_, code, _ := strings.Cut(string(must(os.ReadFile("secret_test.go"))(t)), "\n// The rest is on the page.\n\n")
	if code == "" || !strings.Contains(string(must(os.ReadFile("../../docs/gates/http-replicas.md"))(t)), code) {
		t.Error("the page differs from this file")
	}
}

// The rest is on the page.

type bearer string

func (secret bearer) RoundTrip(r *http.Request) (*http.Response, error) {
	r = r.Clone(r.Context())
	r.Header.Set("Authorization", "Bearer "+string(secret))
	return http.DefaultTransport.RoundTrip(r)
}

func shopGate(url, secret string) (*httpgate.Remote, error) {
	// A redirect could lead the secret to another server.
	noRedirects := func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	client := &http.Client{Transport: bearer(secret), CheckRedirect: noRedirects}
	return httpgate.NewRemote(httpgate.RemoteConfig{URL: url, Lock: "invoices", Client: client})
}
