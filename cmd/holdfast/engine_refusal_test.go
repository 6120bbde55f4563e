//go:build integration

package main

import (
	"strings"
	"testing"

	"holdfast/cmd/internal/cli/exit"
	"holdfast/internal/testkit/redistest"
)

// Such a server opens sessions but renews none, so --no-wait began again for ever. A wait
// ended with advice about TLS instead of the server's reply.
func TestRunEndsWhileRedisRefusesWrites(t *testing.T) {
	t.Parallel()
	a, b := redistest.StartAfterFailedSnapshot(t).Addr, redistest.StartAfterFailedSnapshot(t).Addr
	for name, options := range map[string]string{
		"try":      "--no-wait --ttl 3s --engine redis://" + a,
		"wait":     "--wait 1s --engine redis://" + a,
		"long TTL": "--no-wait --ttl 1h --engine redis://" + a,
		"Redlock":  "--no-wait --engine redlock://" + a + "," + b + "," + redistest.Start(t).Addr,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			p := run(t, exit.Unreachable, nil, strings.Fields("run a "+options+" -- true")...).says("refuses the request", "MISCONF")
			if text := p.stderr.String(); strings.Contains(text, "TLS") || strings.Count(text, "\n") != 1 {
				t.Errorf("it said %q", text)
			}
		})
	}
}
