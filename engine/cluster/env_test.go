package cluster

import (
	"errors"
	"fmt"
	"iter"
	"path/filepath"
	"strings"
	"testing"

	"holdfast"
	"holdfast/internal/driver"
	"holdfast/internal/server"
	"holdfast/internal/testkit/lockertest"
	"holdfast/internal/testkit/testwait"
	"holdfast/internal/testkit/tlstest"
	"holdfast/internal/testkit/virtual"
)

const opsToken = "ops-7c1d93be05a64f28"

// applyPolicy lets the identity "team", with the given credentials, use all locks.
func applyPolicy(t *testing.T, ops *Client, credentials string) {
	t.Helper()
	must[uint64](t)(ops.ApplyPolicy(t.Context(), fmt.Sprintf(`
roles: {admin: [{allow: operate, locks: "*"}], team: [{allow: [lock, write], locks: "*"}]}
identities: {ops: {roles: admin, tokens: %s}, team: {roles: team, %s}}`, opsToken, credentials), "test"))
}

func setEnv(t *testing.T, env map[string]string) {
	for _, name := range []string{"SERVER", "CA", "CERT", "KEY", "AUTH_TOKEN_FILE", "OPERATOR_TOKEN_FILE"} {
		t.Setenv("HOLDFAST_"+name, env[name])
	}
}

// dialEnv returns a client that holds a lock, and a function that checks that it can
// still hold, acquire, read and watch.
func dialEnv(t *testing.T, env map[string]string) (c *Client, works func(first string)) {
	setEnv(t, env)
	c = must[*Client](t)(DialEnv(t.Context(), testOptions(t, nil)))
	t.Cleanup(func() { _ = lockertest.Close(c) })
	held := must[*holdfast.Grant](t)(c.Locker().Acquire(t.Context(), "held"))
	next, stop := iter.Pull2(c.Watch(t.Context(), WatchOptions{Lock: "a"}))
	t.Cleanup(stop)
	_, _, _ = next()
	return c, func(first string) {
		t.Helper()
		if first == "read" {
			must[*Lock](t)(c.Get(t.Context(), "held", GetOptions{}))
		}
		g := must[*holdfast.Grant](t)(c.Locker().Acquire(t.Context(), "a"))
		for seen := false; !seen; {
			batch, err, _ := next()
			if err != nil {
				t.Fatalf("the watch ended: %v", err)
			}
			seen = batch.Events[len(batch.Events)-1].Token == g.Token()
		}
		l := must[*Lock](t)(c.Get(t.Context(), "held", GetOptions{}))
		if err := errors.Join(g.Release(t.Context()), held.Err()); err != nil || l.Holders[0].Token != held.Token() {
			t.Fatalf("%v; the lock is %+v", err, l)
		}
	}
}

// rotates reports whether a denial makes c reconnect with new credentials.
func rotates(t *testing.T, c *Client) bool {
	return failOnce(t, c, &driver.Error{Kind: driver.Denied, Outcome: driver.No})
}

// The token was read once, so a client was denied for ever after a rotation.
func TestDialEnvFollowsTheTokenFile(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		addr, file := startService(t).addr, filepath.Join(t.TempDir(), "token")
		ops := newClient(t, addr, &Options{AuthToken: opsToken + "\n"})
		rotate := func(n int) {
			token := fmt.Sprint("team-e85b02c7d94a61f3-", n)
			tlstest.Replace(t, file, []byte("# a comment\nteam: "+token+"\n"))
			applyPolicy(t, ops, "tokens: "+token)
		}
		rotate(0)
		c, works := dialEnv(t, map[string]string{"SERVER": "http://" + addr, "AUTH_TOKEN_FILE": file})
		for n, first := range []string{"acquire", "read"} {
			rotate(n + 1) // without an overlap
			works(first)
		}
		for _, text := range []string{"", "one\ntwo\n", "not-yet-in-the-policy"} {
			tlstest.Replace(t, file, []byte(text))
			if rotates(t, c) {
				t.Errorf("the token file %q replaced a token that works", text)
			}
			works("acquire")
		}
	})
}

func TestDialEnvFollowsTheCertificates(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		ca, next := tlstest.NewCA(t, "ca"), tlstest.NewCA(t, "next")
		serverDir, dir := t.TempDir(), t.TempDir()
		s := startService(t, func(c *server.Config) {
			c.TLS.Cert, c.TLS.Key, c.TLS.CA = ca.Write(serverDir, "server", tlstest.Certificate{})
		})
		ops := newClient(t, s.addr, &Options{AuthToken: opsToken, TLS: showing(t, ca, ca, tlstest.Certificate{})})
		applyPolicy(t, ops, "certificates: [old, new]")
		cert, key, root := ca.Write(dir, "team", tlstest.Certificate{CommonName: "old"})
		c, works := dialEnv(t, map[string]string{"SERVER": s.addr, "CA": root, "CERT": cert, "KEY": key})

		next.Write(dir, "team", tlstest.Certificate{CommonName: "new"})
		tlstest.Replace(t, root, append(ca.PEM(), next.PEM()...))
		if rotates(t, c) {
			t.Error("a certificate that the server refuses replaced one that works")
		}
		works("acquire")

		ca.Write(dir, "team", tlstest.Certificate{CommonName: "new"})
		testwait.Until(t, "the new certificate is in use", func() bool {
			return strings.Contains(must[*Identity](t)(c.WhoAmI(t.Context())).Credential, "new")
		})
		applyPolicy(t, ops, "certificates: [new]")
		works("acquire")

		s.stop()
		s.Config.TLS.Cert, s.Config.TLS.Key, s.Config.TLS.CA = next.Write(serverDir, "server", tlstest.Certificate{})
		next.Write(dir, "team", tlstest.Certificate{CommonName: "new"})
		s.start()
		works("acquire")
	})
}

func TestDialEnvNamesTheBadVariable(t *testing.T) {
	missing := filepath.Join(t.TempDir(), "missing")
	for want, env := range map[string]map[string]string{
		"HOLDFAST_SERVER: ":              {"SERVER": "7433"},
		"HOLDFAST_AUTH_TOKEN_FILE: ":     {"AUTH_TOKEN_FILE": missing},
		"HOLDFAST_OPERATOR_TOKEN_FILE: ": {"OPERATOR_TOKEN_FILE": "$HOLDFAST_UNSET/token"},
		"require HOLDFAST_CA":            {"CERT": missing, "KEY": missing},
		"must be set together":           {"CA": "system", "KEY": missing},
		"is an http URL":                 {"SERVER": "http://127.0.0.1:1", "CA": "system"},
		missing:                          {"CA": missing},
	} {
		setEnv(t, env)
		if _, err := DialEnv(t.Context(), nil); !errors.Is(err, holdfast.ErrInvalid) || !strings.Contains(err.Error(), want) {
			t.Errorf("%v: got %v, want %q", env, err, want)
		}
	}
}

func TestDialEnvDoesNotShowATokenInPlaceOfItsPath(t *testing.T) {
	for _, name := range []string{"AUTH_TOKEN_FILE", "OPERATOR_TOKEN_FILE"} {
		for _, token := range []string{"s3cr3t", "x$s3cr3t"} {
			setEnv(t, map[string]string{name: token})
			if _, err := DialEnv(t.Context(), nil); !errors.Is(err, holdfast.ErrInvalid) || strings.Contains(err.Error(), "s3cr3t") {
				t.Errorf("%s=%s: %v", name, token, err)
			}
		}
	}
}
