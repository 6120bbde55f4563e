//go:build integration

package main

import (
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"holdfast/gate/httpgate"
	"holdfast/internal/testkit/testutil"
)

// Connections without a request used up the proxy's files, and it then accepted no others.
func TestGateHTTPClosesUnusedConnections(t *testing.T) {
	t.Parallel()
	came, answer := make(chan struct{}), make(chan struct{})
	api := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/slow" {
			close(came)
			select {
			case <-answer:
			case <-t.Context().Done():
			}
		}
	}))
	t.Cleanup(api.Close)
	p := &gateProxy{program: newProgram(t, nil)}
	limited := exec.Command("sh", "-c", `ulimit -n 128; exec "$0" "$@"`, binary(t), "gate", "http", "--listen", "127.0.0.1:0",
		"--marks", filepath.Join(shortDir(t), "marks"), "--upstream", api.URL, "--lock", "invoices", "--upstream-max-request", "1h")
	p.cmd.Path = limited.Path
	p.cmd.Args = limited.Args
	p.start()
	p.serves()
	token := gateToken("invoices", 5)
	p.arm(t, token)

	// request sends a write on a connection of its own, which stays open.
	request := func(path string) net.Conn {
		conn := testutil.Must(net.Dial("tcp", strings.TrimPrefix(p.url, "http://")))(t)
		t.Cleanup(func() { conn.Close() })
		testutil.Check(t, conn.SetDeadline(time.Now().Add(patience)))
		head := "POST " + path + " HTTP/1.1\r\nHost: shop\r\n" + httpgate.Header + ": " + token.String() + "\r\n\r\n"
		testutil.Must(io.WriteString(conn, head))(t)
		return conn
	}
	wantOK := func(conn net.Conn) {
		t.Helper()
		status := make([]byte, len("HTTP/1.1 200"))
		if _, err := io.ReadFull(conn, status); err != nil || string(status) != "HTTP/1.1 200" {
			t.Fatalf("got %q, %v; stderr %q", status, err, p.stderr)
		}
	}
	busy := request("/slow")
	<-came
	for range 200 {
		wantOK(request("/"))
	}
	close(answer)
	wantOK(busy)
	p.says("too many connections: closing idle ones")
}

// Every refusal was a line of the log.
func TestGateHTTPLimitsItsLog(t *testing.T) {
	t.Parallel()
	api := httptest.NewServer(http.NotFoundHandler())
	defer api.Close()
	p := startGateProxy(t, filepath.Join(shortDir(t), "marks"), api.URL, "--lock", "invoices", "--upstream-max-request", "1h")
	p.arm(t, gateToken("invoices", 5))
	for range 200 {
		p.send(t, "POST", "/", "")
	}
	stale := gateToken("invoices", 4).String()
	p.send(t, "POST", "/", stale)
	eventually(t, "a line about the stale token", func() bool { return strings.Contains(p.stderr.String(), stale) })
	if log := p.stderr.String(); strings.Count(log, "gate refused a token") > 5 || !strings.Contains(log, `"suppressed"`) {
		t.Errorf("the log is %q", log)
	}
}

func TestGateHTTPSlowFailureAndArmOnWrite(t *testing.T) {
	t.Parallel()
	api := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		<-time.After(110 * time.Millisecond)
		w.WriteHeader(http.StatusInternalServerError)
	}))
	defer api.Close()
	common := []string{"--lock", "invoices", "--upstream-max-request", "1h", "--bound", "1s"}
	older, newer := gateToken("invoices", 33), gateToken("invoices", 34)
	want := func(p *gateProxy, path, token, kind string) {
		t.Helper()
		if _, got := p.send(t, "POST", path, token); got != kind {
			t.Errorf("%q: %s with %s was refused as %q, want %q", p.cmd.Args[1:], path, token, got, kind)
		}
	}

	p := startGateProxy(t, filepath.Join(shortDir(t), "marks"), api.URL, common...)
	p.arm(t, older)
	want(p, "/", older.String(), "")
	want(p, "/", newer.String(), "unarmed")
	want(p, "/", older.String(), "stale")
	want(p, httpgate.ArmPath, newer.String(), "undrained")

	p = startGateProxy(t, filepath.Join(shortDir(t), "marks"), api.URL, append(common, "--arm-on-write", "--slow-failure", "1h")...)
	want(p, "/", older.String(), "")
	want(p, "/", newer.String(), "")
	want(p, "/", older.String(), "stale")
}
