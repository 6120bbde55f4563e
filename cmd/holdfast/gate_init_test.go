//go:build integration

package main

import (
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"holdfast/cmd/internal/cli/exit"
	"holdfast/cmd/internal/cli/gateopen"
	"holdfast/fence"
	"holdfast/gate/door"
	"holdfast/gate/httpgate"
)

func gateToken(lock string, n uint64) fence.Token {
	return fence.Token{Domain: fence.Domain{7}, Incarnation: 1, Lock: lock, Mode: fence.Exclusive, Number: n}
}

// wantGate runs a subcommand of "holdfast gate" and checks its code and output.
func wantGate(t *testing.T, code int, text string, place []string, args ...string) {
	t.Helper()
	args = slices.Concat([]string{"gate"}, args, place)
	if got, out, errs := execute(args...); got != code || !strings.Contains(out+errs, text) {
		t.Errorf("%q: code %d, output %q; want %d and %q", args, got, out+errs, code, text)
	}
}

const initLock = "customer:42"

// checkInitAndArm starts at a resource that has no gate, unless it is an HTTP one.
func checkInitAndArm(t *testing.T, place ...string) {
	t.Helper()
	token := func(n uint64) string { return "--token=" + gateToken(initLock, n).String() }
	if !slices.Contains(place, "http") {
		wantGate(t, exit.Missing, "holdfast gate init", place, "arm", token(5))
	}
	wantGate(t, exit.OK, "is ready", place, "init", "--lock", initLock)
	wantGate(t, exit.OK, "armed with token 5", place, "arm", token(5))
	wantGate(t, exit.OK, `"gate":`, place, "init", "--lock", initLock, "-o", "json")
	wantGate(t, exit.Failure, "offered 4, already seen 5", place, "arm", token(4))
	wantGate(t, exit.OK, `"5@`, place, "arm", token(5), "-o", "json")
	wantGate(t, exit.Failure, `is for lock "prices"`, place, "arm", "--lock", initLock, "--token", gateToken("prices", 9).String())
	wantGate(t, exit.Usage, "not a fencing token", place, "arm", "--token", "6")
	wantGate(t, exit.Usage, "HOLDFAST_TOKEN", place, "arm")
}

func TestGateInitAndArm(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	if err := os.Symlink("not-written-yet", filepath.Join(dir, "link")); err != nil {
		t.Fatal(err)
	}
	for name, kind := range map[string]string{"summary.json": "file", "link": "file", "shop #1?.db": "sqlite"} {
		checkInitAndArm(t, "--kind", kind, "--path", filepath.Join(dir, name))
		nowhere := []string{"--kind", kind, "--lock", "a", "--path", filepath.Join(dir, "none", name)}
		wantGate(t, exit.Missing, "no such file or directory", nowhere, "init")
		wantGate(t, exit.Usage, "--adopt is for", nowhere, "init", "--adopt")
	}
}

func TestGateArmByURL(t *testing.T) {
	t.Parallel()
	d, err := door.New(t.Context(), door.Config{Lock: initLock, Marks: door.MemoryMarks(), Bound: time.Second, Logger: gateopen.DiscardLogger()})
	if err != nil {
		t.Fatal(err)
	}
	var afterRefusal atomic.Pointer[door.Visit]
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		httpgate.Endpoint(d).ServeHTTP(w, r)
		if v := afterRefusal.Load(); v != nil && w.Header().Get(httpgate.RefusedHeader) != "" {
			v.Leave()
		}
	}))
	defer server.Close()
	place, next := []string{"--kind", "http", "--endpoint", server.URL}, "--token="+gateToken(initLock, 6).String()
	checkInitAndArm(t, place...)
	wantGate(t, exit.Missing, "no http gate", place, "init", "--lock", "prices")
	wantGate(t, exit.Usage, "arming only", place, "show", "--lock", initLock)
	wantGate(t, exit.Failure, "is not a fencing token", place, "arm", next, "--sequencer", "signed-form")

	running, err := d.Enter(t.Context(), gateToken(initLock, 5))
	if err != nil {
		t.Fatal(err)
	}
	wantGate(t, exit.Conflict, "holder of token 5", place, "arm", next, "--wait", "0s")
	afterRefusal.Store(running)
	wantGate(t, exit.OK, "armed with token 6", place, "arm", next)

	unguarded := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusNoContent) }))
	defer unguarded.Close()
	wantGate(t, exit.Missing, "no http gate", []string{"--kind", "http", "--endpoint", unguarded.URL}, "arm", next)
}
