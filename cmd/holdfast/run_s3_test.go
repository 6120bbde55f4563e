package main

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"holdfast/internal/testkit/s3test"
	"holdfast/internal/testkit/testutil"
)

// Because run may create its gate, it repeated the whole probe, which takes seconds on some stores.
func TestRunProbesAnS3StoreFullyOnlyForANewGate(t *testing.T) {
	t.Parallel()
	store := s3test.Proxy{Addr: testutil.Must(s3test.Start("shop"))(t)}
	var probes atomic.Int32
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodPut && strings.Contains(r.URL.Path, ".holdfast-probe-") {
			probes.Add(1)
		}
		store.ServeHTTP(w, r)
	}))
	defer server.Close()
	env := []string{"HOLDFAST_SERVER=" + dev(t).addr, "AWS_ACCESS_KEY_ID=key", "AWS_SECRET_ACCESS_KEY=secret", "AWS_REGION=us-east-1"}
	object := server.URL + "/shop/report"
	count := func(args ...string) int32 {
		run(t, 0, env, args...)
		return probes.Swap(0)
	}
	job := []string{"run", "report", "--arm", "s3=" + object, "--", "true"}
	first, second := count(job...), count(job...)
	initAgain := count("gate", "init", "--kind", "s3", "--lock", "report", "--endpoint", object)
	if first < 2 || second != 1 || initAgain < 2 {
		t.Errorf("probes: %d in the first run, %d in the second and %d in gate init; want several, one and several", first, second, initAgain)
	}
}
