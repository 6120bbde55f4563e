//go:build integration && linux

package conformance

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"holdfast/gate/httpgate"
	"holdfast/internal/harness/proc"
	"holdfast/internal/testkit/testwait"
)

// The tests of this file depend on real time, so they are in the full tier.

// Each run gave its grant back at once, and so lost its place.
func TestQueuedRunsKeepTheirOrder(t *testing.T) {
	s := newStage(t, language{name: runCommand})
	s.use(shared, "")
	d, _ := s.httpGate()
	firstAttempt := sync.OnceValue(time.Now)
	gate := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get(httpgate.Header) != "" && time.Since(firstAttempt()) < time.Second {
			panic(http.ErrAbortHandler)
		}
		httpgate.Endpoint(d).ServeHTTP(w, r)
	}))
	defer gate.Close()
	holder := s.rivalHolds()
	log := filepath.Join(t.TempDir(), "order")
	var runs []*proc.Process
	for i := 1; i <= 5; i++ {
		cmd := exec.Command(*holdfastProgram, "run", s.lock, "--server", s.cluster.Endpoints(), "--wait=10m", "--arm", "http="+gate.URL,
			"--", "sh", "-c", `printf "$0" >>"$1"`, fmt.Sprint(i), log)
		cmd.Env = proc.Environ()
		run := must(proc.Start(cmd))(s)
		s.Cleanup(run.Kill)
		runs = append(runs, run)
		s.until("the command to queue", func() bool { return len(s.waiters(s.lock)) == i })
	}
	holder.release()
	for _, run := range runs {
		s.await("the command to end", run.Done())
	}
	if order := string(must(os.ReadFile(log))(s)); order != "12345" {
		t.Errorf("the commands ran in the order %s", order)
	}
}

// TestRunBehindACutOffRun requires that a host which has lost its gate keeps no short wait from the
// lock, and that it learns soon of a job that the other host has done.
func TestRunBehindACutOffRun(t *testing.T) {
	for _, call := range []callKind{lockCall, jobCall, oncePerCall} {
		t.Run(string(call), func(t *testing.T) {
			t.Parallel()
			s := newStage(t, language{name: runCommand})
			s.use(shared, "")
			_, gate := s.httpGate()
			cutOff := &commandHost{s: s, ttl: longTTL, gate: s.newBrokenRoute(false).url}
			healthy := &commandHost{s: s, ttl: longTTL, gate: gate}
			holder := s.rivalHolds()
			cutOff.begin(call)
			s.until("the first host to queue", func() bool { return len(s.waiters(s.lock)) == 1 })
			s.hostWait = 10 * time.Second
			healthy.begin(call)
			s.until("the second host to queue", func() bool { return len(s.waiters(s.lock)) == 2 })
			holder.release()
			s.until("the healthy host's turn", func() bool {
				// Any grant closes a once-per lock, so the other host's attempts make callers skip.
				skipped := s.result(healthy).result == "skipped" && call == oncePerCall
				if skipped {
					healthy.begin(call)
				}
				return !skipped
			})
			if p := healthy.progress(); p.works != 1 || p.result != "ok" {
				t.Fatalf("the healthy host got %+v", p)
			}
			if call == lockCall {
				return
			}
			testwait.Within(t, 3*time.Second, "the end of the other host", func() bool { return cutOff.progress().ended() })
			if p := cutOff.progress(); p.works != 0 || p.result != "skipped" {
				t.Errorf("the host without a gate got %+v", p)
			}
		})
	}
}
