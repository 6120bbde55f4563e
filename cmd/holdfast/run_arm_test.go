//go:build integration

package main

import (
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"testing"

	"holdfast/internal/cli/exit"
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
