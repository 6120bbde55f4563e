package httpgate_test

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"holdfast/gate/door"
	"holdfast/gate/httpgate"
	"holdfast/internal/testkit/proxytest"
	"holdfast/internal/testkit/testwait"
)

func TestProxyIsTransparent(t *testing.T) {
	t.Parallel()
	proxytest.Run(t, proxytest.Config{Token: token(1).String(), Start: func(upstream string) string {
		p, err := httpgate.NewProxy(httpgate.ProxyConfig{Upstream: upstream, MaxRequest: time.Minute, KeepHost: true, Logger: quiet})
		if err != nil {
			t.Fatal(err)
		}
		s := httptest.NewUnstartedServer(p.Guard(newDoor(t, door.Config{})))
		s.Config.Protocols, s.Config.DisableGeneralOptionsHandler = proxytest.Protocols(), true
		s.Start()
		t.Cleanup(s.Close)
		return s.Listener.Addr().String()
	}})
}

// sendHead sends a request line and headers with token 1 on a new connection.
func sendHead(t *testing.T, s *httptest.Server, request, header string) net.Conn {
	t.Helper()
	conn, err := net.Dial("tcp", s.Listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	_ = conn.SetDeadline(time.Now().Add(testwait.Timeout))
	fmt.Fprintf(conn, "%s HTTP/1.1\r\nHost: shop\r\nFencing-Token: %s\r\n%s\r\n\r\n", request, token(1), header)
	return conn
}

func wantResponse(t *testing.T, conn net.Conn, status int) *http.Response {
	t.Helper()
	resp, err := http.ReadResponse(bufio.NewReader(conn), nil)
	if err != nil || resp.StatusCode != status {
		t.Fatalf("got %v, %v; want status %d", resp, err, status)
	}
	return resp
}

// ReverseProxy drops query parameters that it cannot parse, and net/url decodes
// %2F in a path that also has a character which it would escape.
func TestProxyKeepsTheTarget(t *testing.T) {
	upstream := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("X-Got", r.RequestURI+" "+r.Header.Get("Content-Length"))
	}))
	defer upstream.Close()
	s := newProxy(t, newDoor(t, door.Config{}), httpgate.ProxyConfig{Upstream: upstream.URL + "/v%2F1/", TLS: upstream.Client().Transport.(*http.Transport).TLSClientConfig}, false)
	for _, method := range []string{"GET ", "DELETE "} {
		for _, target := range []string{"/invoices?filter=state==draft;year==2019", "/?name=like.tmp%", "/a%2Fb|c", "/a?"} {
			resp := wantResponse(t, sendHead(t, s, method+target, "Content-Length: 0"), http.StatusOK)
			if got, want := resp.Header.Get("X-Got"), "/v%2F1"+target+" 0"; got != want {
				t.Errorf("%s: the upstream received %q, want %q", method, got, want)
			}
		}
	}
}

// Go's server discards unread request bytes when a response begins, and its
// client stops an upload when a response ends.
func TestProxyUploadOutlastsTheResponse(t *testing.T) {
	for name, length := range map[string][]string{"begun": nil, "complete": {"2"}} {
		t.Run(name, func(t *testing.T) {
			const half = 1 << 20
			responded, received := make(chan struct{}), make(chan int64, 1)
			upstream := newUpstream(t, func(w http.ResponseWriter, r *http.Request) {
				control := http.NewResponseController(w)
				_ = control.EnableFullDuplex()
				w.Header()["Content-Length"] = length
				w.Header().Set("Connection", "close")
				fmt.Fprint(w, "ok")
				_ = control.Flush()
				close(responded)
				n, _ := io.Copy(io.Discard, r.Body)
				received <- n
			})
			conn := sendHead(t, newProxy(t, newDoor(t, door.Config{}), httpgate.ProxyConfig{Upstream: upstream}, false), "POST /", "Transfer-Encoding: chunked")
			fmt.Fprintf(conn, "%x\r\n%s\r\n", half, make([]byte, half))
			<-responded
			fmt.Fprintf(conn, "%x\r\n%s\r\n0\r\n\r\n", 15*half, make([]byte, 15*half))
			if n := <-received; n != 16*half {
				t.Fatalf("the upstream received %d of %d bytes", n, 16*half)
			}
			if text, err := io.ReadAll(wantResponse(t, conn, http.StatusOK).Body); err != nil || string(text) != "ok" {
				t.Errorf("the client received %q, %v", text, err)
			}
		})
	}
}

// An upstream may respond without reading the upload at all.
func TestProxyUpstreamIgnoresTheUpload(t *testing.T) {
	t.Parallel()
	for _, status := range []int{http.StatusOK, http.StatusRequestEntityTooLarge} {
		upstream := newUpstream(t, func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(status) })
		s := newProxy(t, newDoor(t, door.Config{}), httpgate.ProxyConfig{Upstream: upstream}, false)
		conn := sendHead(t, s, "POST /", "Content-Length: 100000000")
		go func() { _, _ = conn.Write(make([]byte, 400<<10)) }()
		wantResponse(t, conn, status)
		if err := arm(t, s, 2); err != nil {
			t.Errorf("Arm after status %d: %v", status, err)
		}
	}
}

// A client may wait for the response to one message before it sends the next.
func TestProxyStreamsBothWays(t *testing.T) {
	t.Parallel()
	upstream := newUpstream(t, func(w http.ResponseWriter, r *http.Request) {
		control := http.NewResponseController(w)
		_ = control.EnableFullDuplex()
		for lines := bufio.NewScanner(r.Body); lines.Scan(); _ = control.Flush() {
			fmt.Fprint(w, lines.Text())
		}
		fmt.Fprint(w, r.Trailer.Get("X-Last"))
	})
	conn := sendHead(t, newProxy(t, newDoor(t, door.Config{}), httpgate.ProxyConfig{Upstream: upstream}, false), "POST /", "Transfer-Encoding: chunked")
	fmt.Fprint(conn, "2\r\na\n\r\n")
	resp := wantResponse(t, conn, http.StatusOK)
	fmt.Fprint(conn, "2\r\nb\n\r\n0\r\nX-Last: c\r\n\r\n")
	if text, err := io.ReadAll(resp.Body); err != nil || string(text) != "abc" {
		t.Errorf("the client received %q, %v", text, err)
	}
}
