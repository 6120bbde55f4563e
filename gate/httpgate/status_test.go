package httpgate_test

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"holdfast/gate/door"
	"holdfast/gate/httpgate"
	"holdfast/internal/testkit/testutil"
)

// postThrough sends a request of token 1 through a guard, as a server that recovers from panics does.
func postThrough(d *door.Door, w http.ResponseWriter, h http.HandlerFunc) {
	defer func() { _ = recover() }()
	r := httptest.NewRequest(http.MethodPost, "/", nil)
	r.Header.Set(httpgate.Header, token(1).String())
	httpgate.Guard(d, httpgate.Options{})(h).ServeHTTP(w, r)
}

// A frameworkWriter knows its status, as gin's does.
type frameworkWriter struct{ *httptest.ResponseRecorder }

func (w frameworkWriter) Status() int { return w.Code }

// A handler's own timeout abandoned its statement, for which the gate did not wait by default.
func TestSlowFailure(t *testing.T) {
	const maxRequest, slow, quick = 20 * time.Second, 101 * time.Millisecond, 100 * time.Millisecond
	status := func(code int) func(http.ResponseWriter) { return func(w http.ResponseWriter) { w.WriteHeader(code) } }
	for name, c := range map[string]struct {
		takes     time.Duration
		respond   func(http.ResponseWriter)
		framework bool
		counts    bool
	}{
		"500":              {takes: slow, respond: status(500), counts: true},
		"504":              {takes: slow, respond: status(504), counts: true},
		"408":              {takes: slow, respond: status(408), counts: true},
		"499":              {takes: slow, respond: status(499), counts: true},
		"panic":            {takes: slow, respond: func(http.ResponseWriter) { panic("timeout") }, counts: true},
		"after a 103":      {takes: slow, respond: func(w http.ResponseWriter) { w.WriteHeader(103); w.WriteHeader(500) }, counts: true},
		"after the header": {takes: slow, respond: func(w http.ResponseWriter) { fmt.Fprint(w, "…"); w.WriteHeader(500) }, counts: true},
		"framework's 500":  {takes: slow, respond: func(w http.ResponseWriter) { w.(frameworkWriter).WriteHeader(500) }, framework: true, counts: true},
		"framework's 200":  {takes: slow, respond: func(w http.ResponseWriter) { w.(frameworkWriter).WriteHeader(200) }, framework: true},
		"quick 500":        {takes: quick, respond: status(500)},
		"409":              {takes: slow, respond: status(409)},
		"success":          {takes: slow, respond: func(http.ResponseWriter) {}},
	} {
		for _, own := range []bool{false, true} {
			synctest.Test(t, func(t *testing.T) {
				d := newDoor(t, door.Config{MaxRequest: maxRequest, Bound: time.Hour})
				var w http.ResponseWriter = httptest.NewRecorder()
				if own {
					w = &hijackingWriter{w}
				}
				if c.framework {
					w = frameworkWriter{httptest.NewRecorder()}
				}
				postThrough(d, w, func(w http.ResponseWriter, _ *http.Request) {
					<-time.After(c.takes)
					c.respond(w)
				})
				began := time.Now()
				postThrough(d, httptest.NewRecorder(), nothing) // the holder itself does not wait
				testutil.Check(t, errors.Join(d.Arm(t.Context(), token(2)), d.Arm(t.Context(), token(3))))
				wait := time.Duration(0)
				if c.counts {
					wait = maxRequest
				}
				if took := time.Since(began); took != wait {
					t.Errorf("%s, behind a middleware %v: arming took %v, want %v", name, own, took, wait)
				}
			})
		}
	}
}

// optionalInterfaces lists what a handler can find out about its writer.
func optionalInterfaces(w http.ResponseWriter) string {
	_, flushes := w.(http.Flusher)
	_, hijacks := w.(http.Hijacker)
	_, pushes := w.(http.Pusher)
	_, notifies := w.(interface{ CloseNotify() <-chan bool })
	control := http.NewResponseController(w)
	return fmt.Sprint(flushes, hijacks, pushes, notifies,
		control.SetReadDeadline(time.Time{}), control.SetWriteDeadline(time.Time{}), control.EnableFullDuplex(), control.Flush())
}

type hijackingWriter struct{ http.ResponseWriter }

func (hijackingWriter) Hijack() (net.Conn, *bufio.ReadWriter, error) { return nil, nil, io.EOF }

func TestGuardKeepsTheWritersInterfaces(t *testing.T) {
	d := newDoor(t, door.Config{AfterCancel: time.Millisecond, SlowFailure: time.Hour})
	compare := func(w http.ResponseWriter, _ *http.Request) {
		var got string
		postThrough(d, w, func(w http.ResponseWriter, _ *http.Request) {
			got = optionalInterfaces(w)
			_, _ = w.(io.StringWriter).WriteString("a")
			_, _ = w.(io.ReaderFrom).ReadFrom(strings.NewReader("b"))
		})
		if want := optionalInterfaces(w); got != want {
			t.Errorf("%T: the handler found %q, want %q", w, got, want)
		}
	}
	for _, w := range []http.ResponseWriter{httptest.NewRecorder(), struct{ http.ResponseWriter }{httptest.NewRecorder()}, hijackingWriter{httptest.NewRecorder()}} {
		compare(w, nil)
	}
	for _, http2 := range []bool{false, true} {
		s := httptest.NewUnstartedServer(http.HandlerFunc(compare))
		s.EnableHTTP2 = http2
		s.StartTLS()
		defer s.Close()
		resp := testutil.Must(s.Client().Get(s.URL))(t)
		defer resp.Body.Close()
		if body := testutil.Must(io.ReadAll(resp.Body))(t); string(body) != "ab" {
			t.Errorf("%s: got the body %q", resp.Proto, body)
		}
	}
}

func TestHandlerReachesAMiddlewaresWriter(t *testing.T) {
	d := newDoor(t, door.Config{})
	own := &hijackingWriter{httptest.NewRecorder()}
	var got http.ResponseWriter
	postThrough(d, own, func(w http.ResponseWriter, _ *http.Request) {
		got = w.(interface{ Unwrap() http.ResponseWriter }).Unwrap()
	})
	if got != own {
		t.Errorf("the handler got a %T", got)
	}
}
