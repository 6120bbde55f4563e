//go:build integration

package main

import (
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"path/filepath"
	"sync/atomic"
	"syscall"
	"testing"

	"holdfast/cmd/internal/cli/exit"
	"holdfast/internal/testkit/testwait"
)

func TestRunArmsWithASignedToken(t *testing.T) {
	t.Parallel()
	api := httptest.NewServer(http.NotFoundHandler())
	defer api.Close()
	s := dev(t, "--sequencer-key", signingKey(t, filepath.Join(t.TempDir(), "key")))
	p := startGateProxy(t, filepath.Join(shortDir(t), "marks"), api.URL, "--lock", "l", "--upstream-max-request", "1m",
		"--sequencer-keys", "http://"+s.addr, "--audience", "shop")
	for audience, code := range map[string]int{"shop": 0, "warehouse": exit.Failure, "": exit.Failure} {
		run(t, code, s.on(), "run", "l", "--arm", "http="+p.url, "--audience", audience, "--", "true")
	}
}

// The first arming never ends, and run is paused until its lease has expired.
func TestRunQueuesAgainIfItsLeaseExpiresBeforeTheCommandStarts(t *testing.T) {
	t.Parallel()
	api := httptest.NewServer(http.NotFoundHandler())
	defer api.Close()
	gate, err := url.Parse(startGateProxy(t, filepath.Join(shortDir(t), "marks"), api.URL, "--lock", "l", "--upstream-max-request", "1m").url)
	noError(t, err)
	var stalled atomic.Bool
	front := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Query().Get("wait") != "0" && !stalled.Swap(true) {
			<-t.Context().Done()
			return
		}
		httputil.NewSingleHostReverseProxy(gate).ServeHTTP(w, r)
	}))
	t.Cleanup(front.Close)

	s := dev(t)
	p := start(t, s.on(), "run", "l", "--ttl", "5s", "--grace", "100ms", "--wait", "10m", "--arm", "http="+front.URL, "--", "echo", "done")
	testwait.Until(t, "run arms the gate", stalled.Load)
	p.signal(syscall.SIGSTOP)
	run(t, 0, s.on(), "run", "l", "--", "true")
	p.signal(syscall.SIGCONT)
	p.expect(0).says("was not started", "retrying").prints("done")
}
