//go:build integration && linux

package main

import (
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"holdfast/cmd/internal/cli/exit"
	"holdfast/internal/harness/port"
	"holdfast/internal/testkit/testwait"
)

// These commands exited with 1 at once while the proxy restarted.
func TestCommandsOutlastARestartOfTheProxy(t *testing.T) {
	t.Parallel()
	api := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusAccepted) }))
	defer api.Close()
	s, marks := dev(t), filepath.Join(shortDir(t), "marks")
	flags := []string{"--listen", port.For(t), "--lock", "l", "--upstream-max-request", "3s", "--bound", "1s"}
	proxy := startGateProxy(t, marks, api.URL, flags...)
	byURL := "--arm=http=" + proxy.url
	for range 2 { // the second run arms after a 202
		run(t, 0, s.on(), "run", "l", byURL, "--", "sh", "-c", `curl -fsS -X POST -H "Fencing-Token: $HOLDFAST_TOKEN" `+proxy.url)
	}
	run(t, exit.Failure, s.on(), "run", "other", "--wait=1h", byURL, "--", "true").says("404")

	proxy.signal(syscall.SIGKILL)
	proxy.wait()
	for _, wait := range []string{"--no-wait", "--wait=1s"} {
		run(t, exit.Failure, s.on(), "run", "l", wait, byURL, "--", "true").says("nothing was acquired")
	}
	var waiting []*program
	for _, args := range [][]string{
		{"run", "l", byURL},
		{"run", "l", "--wait=10m", "--arm=http=" + marks},
		{"run", "l", "--schedule=0 0 1 1 *", "--time-zone=UTC", byURL},
		{"elect", "l", "--stop-on-success", byURL},
	} {
		p := start(t, s.on(), append(args, "--", "echo", "done")...)
		testwait.Until(t, "a failed attempt", func() bool { return p.ended() || strings.Contains(p.stderr.String(), "still trying") })
		waiting = append(waiting, p)
	}
	startGateProxy(t, marks, api.URL, flags...)
	for _, p := range waiting {
		p.expect(0).prints("done")
	}
}

func TestGateHTTPExempts(t *testing.T) {
	t.Parallel()
	api := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	defer api.Close()
	marks := filepath.Join(shortDir(t), "marks")
	run(t, exit.Usage, nil, "gate", "http", "--upstream", api.URL, "--marks", marks, "--lock=l", "--upstream-max-request=1s", "--exempt=POST").says("--exempt")
	proxy := startGateProxy(t, marks, api.URL, "--route=/invoices=l", "--upstream-max-request=1m", "--exempt=POST /login", "--exempt=PROPFIND")
	for request, want := range map[string]int{"POST /login": 200, "PROPFIND /invoices/7": 200, "PUT /login": 403, "POST /invoices/7": 428} {
		method, path, _ := strings.Cut(request, " ")
		if status, _ := proxy.send(t, method, path, ""); status != want {
			t.Errorf("%s: got %d, want %d", request, status, want)
		}
	}
}
