//go:build integration

package httpgate_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"holdfast/fence"
	"holdfast/fence/sequencer"
	"holdfast/gate/door"
	"holdfast/gate/httpgate"
	"holdfast/internal/harness/port"
	"holdfast/internal/harness/proc"
	"holdfast/internal/testkit/testutil"
	"holdfast/internal/testkit/testwait"
)

// nginx starts a real one in front of upstream, with nothing set but what it
// must know and the lines in extra, and returns a client that goes through it.
func nginx(t *testing.T, upstream, extra string) *http.Client {
	t.Helper()
	return nginxWith(t, upstream, extra, "")
}

// nginxWith also adds blocks to the section http.
func nginxWith(t *testing.T, upstream, extra, blocks string) *http.Client {
	t.Helper()
	dir, err := os.MkdirTemp("", "nginx-")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	config, socket := filepath.Join(dir, "conf"), filepath.Join(dir, "s")
	text := fmt.Sprintf(`daemon off; master_process off; pid %[1]s/pid; error_log stderr;
events {}
http {
	access_log off;
	client_body_temp_path %[1]s/body; proxy_temp_path %[1]s/proxy; fastcgi_temp_path %[1]s/f; uwsgi_temp_path %[1]s/u; scgi_temp_path %[1]s/c;
	server { listen unix:%[2]s; location / { proxy_pass %[3]s; %[4]s } }
	%[5]s
}
`, dir, socket, upstream, extra, blocks)
	if err := os.WriteFile(config, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	program, err := proc.Find("nginx", "nginx-light")
	if err != nil {
		t.Fatal(err)
	}
	server := &proc.Program{Args: []string{program, "-p", dir, "-e", "stderr", "-c", config}}
	if err := server.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = server.Stop() })
	dial := func(ctx context.Context, _, _ string) (net.Conn, error) {
		return (&net.Dialer{}).DialContext(ctx, "unix", socket)
	}
	if err := server.Await("its socket", func() bool {
		conn, err := dial(t.Context(), "", "")
		return err == nil && conn.Close() == nil
	}); err != nil {
		t.Fatal(err)
	}
	transport := &http.Transport{DialContext: dial}
	t.Cleanup(transport.CloseIdleConnections)
	return &http.Client{Transport: transport}
}

func TestCasebookC52_ProxyDropsTheTokenHeader(t *testing.T) {
	seen := make(chan http.Header, 1)
	d := newDoor(t, door.Config{})
	s := serve(t, d, httpgate.Options{}, false, func(_ http.ResponseWriter, r *http.Request) { seen <- r.Header })
	client := nginx(t, s.URL, "")

	testutil.Check(t, d.Arm(t.Context(), token(5)))
	header := tokens(token(5).String())
	underscored := strings.Replace(httpgate.Header, "-", "_", 1)
	header[underscored] = []string{token(5).String()}
	if a := ask(t, client, http.MethodPost, "http://api/", header); a.status != http.StatusOK {
		t.Fatalf("through nginx a right token got %+v", a)
	}
	if got := <-seen; got.Get(httpgate.Header) != token(5).String() || len(got[underscored]) != 0 {
		t.Fatalf("through nginx came %v; want %s, and the name with an underscore dropped: else this test shows nothing", got, httpgate.Header)
	}
	for name, c := range map[string]struct {
		header http.Header
		status int
	}{
		"no token":     {tokens(), 428},
		"two":          {tokens(token(5).String(), token(5).String()), 400},
		"empty":        {tokens(""), 400},
		"+5":           {tokens("+5"), 400},
		"0x5":          {tokens("0x5"), 400},
		"5 ":           {tokens("5 "), 400},
		"above 2^64-1": {tokens("18446744073709551616" + token(5).String()[1:]), 400},
		"stale":        {tokens(token(4).String()), 409},
	} {
		a := ask(t, client, http.MethodPost, "http://api/", c.header)
		// nginx passes no empty header on: then there is none.
		if a.status != c.status && !(name == "empty" && a.status == 428) {
			t.Errorf("%s: through nginx the answer is %d %+v, want %d", name, a.status, a.problem, c.status)
		}
	}
}

// When nginx gives up on a request, its 504 is no answer: the gate is armed
// only when the request has ended.
func TestProxyGivesUp(t *testing.T) {
	t.Parallel()
	goOn := make(chan struct{})
	d := newDoor(t, door.Config{Bound: 50 * time.Millisecond})
	s := serve(t, d, httpgate.Options{}, false, func(http.ResponseWriter, *http.Request) { <-goOn })
	client := nginx(t, s.URL, "proxy_read_timeout 2s;") // the gate must admit the request before that
	gate, err := httpgate.NewRemote(httpgate.RemoteConfig{URL: s.URL, Lock: "invoices", Logger: quiet})
	if err != nil {
		t.Fatal(err)
	}
	if a := ask(t, client, http.MethodPost, "http://api/", tokens(token(1).String())); a.status != http.StatusGatewayTimeout {
		t.Fatalf("the request got %d, want nginx's 504", a.status)
	}
	var undrained *fence.UndrainedError
	if err := gate.Arm(t.Context(), token(2)); !errors.As(err, &undrained) || !strings.Contains(undrained.By, "token 1 ") {
		t.Fatalf("Arm after a 504 got %v; want it undrained, by token 1", err)
	}
	close(goOn)
	for err = gate.Arm(t.Context(), token(2)); errors.Is(err, fence.ErrUndrained) && t.Context().Err() == nil; {
		err = gate.Arm(t.Context(), token(2))
	}
	if err != nil {
		t.Fatalf("Arm, after the request has ended, got %v", err)
	}
}

// The longest signed token passes nginx as it is set by default.
func TestProxyBearsSignedTokens(t *testing.T) {
	keys := newSigning(t)
	long := token(33)
	long.Lock = strings.Repeat(`"`, fence.MaxLockName)
	text, err := keys.Sign(sequencer.Claims{Token: long, Audience: strings.Repeat(`"`, sequencer.MaxAudience), Issued: epoch, Expires: epoch.Add(time.Minute)})
	if err != nil {
		t.Fatal(err)
	}
	seen := make(chan string, 1)
	s := serve(t, newDoor(t, door.Config{}), httpgate.Options{}, false, func(_ http.ResponseWriter, r *http.Request) { seen <- r.Header.Get(httpgate.Header) })
	if a := ask(t, nginx(t, s.URL, ""), http.MethodGet, "http://api/", tokens(text)); a.status != http.StatusOK {
		t.Fatalf("%d bytes got %d", len(text), a.status)
	}
	if got := <-seen; got != text {
		t.Errorf("of %d bytes came %d", len(text), len(got))
	}
}

// By default nginx repeats a slow PUT on another replica, whose response hides that the first
// attempt is still running. The manual's setting prevents that.
func TestBalancerBehindTheProxy(t *testing.T) {
	t.Parallel()
	for setting, fenced := range map[string]bool{"": false, "proxy_next_upstream off;": true} {
		var attempts atomic.Int32
		replica := func() string {
			return strings.TrimPrefix(newUpstream(t, func(http.ResponseWriter, *http.Request) {
				if attempts.Add(1) == 1 {
					<-t.Context().Done()
				}
			}), "http://")
		}
		balancer := port.For(t)
		nginxWith(t, "http://shop", "", fmt.Sprintf(`upstream shop { server %s; server %s; }
			server { listen %s; location / { proxy_pass http://shop; proxy_read_timeout 5s; %s } }`, replica(), replica(), balancer, setting))
		testwait.Until(t, "nginx listens", func() bool {
			conn, err := net.Dial("tcp", balancer)
			return err == nil && conn.Close() == nil
		})
		d := newDoor(t, door.Config{Bound: time.Second})
		s := newProxy(t, d, httpgate.ProxyConfig{Upstream: "http://" + balancer}, false)
		a := ask(t, s.Client(), http.MethodPut, s.URL, tokens(token(1).String()))
		if err := d.Arm(t.Context(), token(2)); errors.Is(err, fence.ErrUndrained) != fenced {
			t.Errorf("%q: after status %d and %d attempts, Arm got %v", setting, a.status, attempts.Load(), err)
		}
	}
}
