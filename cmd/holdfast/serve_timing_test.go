//go:build integration

package main

import (
	"testing"

	"holdfast/cmd/internal/cli/exit"
)

func TestServeRefusesBadTiming(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	run(t, exit.Usage, nil, "serve", "--data", dir, "--heartbeat-interval", "1ms").says("want 10ms to 10s")
	run(t, exit.Usage, []string{"HOLDFAST_ELECTION_TIMEOUT=1s"}, "serve", "--data", dir, "--heartbeat-interval", "500ms").says("want 2.5s", "--election-timeout")
}
