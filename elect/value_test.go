//go:build integration

package elect_test

import (
	"bytes"
	"context"
	"io"
	"log"
	"net/http"
	"net/http/httputil"
	"net/url"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"holdfast"
	"holdfast/elect"
	"holdfast/engine/cluster"
	"holdfast/internal/testkit/testutil"
	"holdfast/internal/testkit/virtual"
)

// silentRival campaigns through addr without Options.Value, until stop is called.
func (a *arena) silentRival(name, addr string) (r *rival, stop func()) {
	r = &rival{client: dial(a.T, addr, name, a.ttl)}
	r.Elector = testutil.Must(elect.New(r.client.Locker(), office, &elect.Options{Board: r.client.Board()}))(a.T)
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() {
		_ = r.Run(ctx, func(ctx context.Context, _ *holdfast.Grant) error {
			<-ctx.Done()
			return nil
		})
	})
	stop = func() {
		cancel()
		running.Wait()
	}
	a.Cleanup(stop)
	return r, stop
}

func (a *arena) wantValue(want string) {
	a.Helper()
	l, err := a.watcher.Get(a.Context(), office, cluster.GetOptions{})
	if err != nil || string(l.Value) != want {
		a.Errorf("the lock is %+v, %v; want the value %q", l, err, want)
	}
}

// Only a value of the acquire ended with the grant. Followers got the next primary's token with the old address.
func TestSetValueEndsWithTheGrant(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		a := newArena(t, ttl)
		first, stop := a.silentRival("a", a.addr)
		a.primary("")
		a.awaitOffice(first)
		if err := first.SetValue(t.Context(), []byte("at a")); err != nil {
			t.Fatal(err)
		}
		a.wantValue("at a")
		a.silentRival("b", a.addr)
		stop()
		if p := a.primary("a"); p.Value != nil {
			t.Errorf("the successor is shown with the value %q", p.Value)
		}
	})
}

func TestElectionKeepsAnOperatorsValue(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		a := newArena(t, ttl)
		testutil.Must(a.watcher.Put(t.Context(), office, []byte("settings"), cluster.PutOptions{}))(t)
		_, stop := a.silentRival("a", a.addr)
		a.primary("")
		stop()
		a.wantValue("settings")
	})
}

// putDelayer is a proxy that keeps puts back while it is delaying, to deliver them later.
type putDelayer struct {
	addr     string
	delaying atomic.Bool
	delayed  chan func()
}

func newPutDelayer(t *testing.T, target string) *putDelayer {
	var h2c http.Protocols
	h2c.SetUnencryptedHTTP2(true)
	upstream := virtual.Transport(t)
	upstream.Protocols = &h2c
	proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: target})
	proxy.Transport = upstream
	proxy.FlushInterval = -1
	proxy.ErrorLog = log.New(io.Discard, "", 0)
	proxy.ErrorHandler = func(w http.ResponseWriter, _ *http.Request, _ error) { w.WriteHeader(http.StatusBadGateway) }

	d := &putDelayer{addr: virtual.Addr(t), delayed: make(chan func(), 100)}
	server := &http.Server{Protocols: &h2c, Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !d.delaying.Load() || !strings.HasSuffix(r.URL.Path, "/Put") {
			proxy.ServeHTTP(w, r)
			return
		}
		body, _ := io.ReadAll(r.Body)
		late, _ := http.NewRequest(r.Method, "http://"+target+r.URL.Path, bytes.NewReader(body))
		late.Header = r.Header.Clone()
		d.delayed <- func() {
			response := testutil.Must(upstream.RoundTrip(late))(t)
			_, _ = io.Copy(io.Discard, response.Body)
			_ = response.Body.Close()
		}
		<-r.Context().Done()
	})}
	listener := virtual.Listen(t, d.addr)
	go func() { _ = server.Serve(listener) }()
	t.Cleanup(func() {
		_ = server.Close()
		upstream.CloseIdleConnections()
	})
	return d
}

// A put that had timed out could arrive after the next one, on another lane, and replace its value.
func TestLatePutDoesNotReplaceANewerValue(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		a := newArena(t, ttl)
		d := newPutDelayer(t, a.addr)
		r, _ := a.silentRival("a", d.addr)
		a.primary("")
		a.awaitOffice(r)

		d.delaying.Store(true)
		short, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
		defer cancel()
		var other sync.WaitGroup
		other.Go(func() { _, _ = r.client.Put(short, "other", nil, cluster.PutOptions{}) })
		<-d.delayed // that put has the first lane
		if err := r.SetValue(short, []byte("older")); err == nil {
			t.Fatal("a delayed put has succeeded")
		}
		deliverOlder := <-d.delayed
		other.Wait()
		d.delaying.Store(false)

		if err := r.SetValue(t.Context(), []byte("newer")); err != nil {
			t.Fatal(err)
		}
		deliverOlder()
		a.wantValue("newer")
	})
}
