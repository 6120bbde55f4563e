//go:build integration

package compat

import (
	"path/filepath"
	"regexp"
	"slices"
	"testing"

	"holdfast/internal/harness/localcluster"
	"holdfast/internal/harness/proc"
	"holdfast/internal/testkit/testbin"
	"holdfast/internal/testkit/testwait"
)

// The last release's server does not name a full quota in its error's details.
func TestRunWaitsForRoomOnTheLastRelease(t *testing.T) {
	withLastRelease(t, func(t *testing.T, r release) {
		dir, command := t.TempDir(), testbin.Holdfast(t)
		c := must(localcluster.Start(t.Context(), localcluster.Config{
			Size: 1, Dir: t.TempDir(), Command: []string{r.binary(t), "serve"}, Timeout: testwait.Timeout,
		}))(t)
		t.Cleanup(c.Close)
		writeFiles(t, dir, map[string]string{
			"sessions": "sessions-0123456789abcdef", "locks": "locks-0123456789abcdef", "policy": `
roles: {admin: [{allow: operate, locks: "*"}], team: [{allow: lock, locks: "*"}]}
identities:
  ops: {roles: admin, tokens: ops-0123456789abcdef}
  sessions: {roles: team, tokens: sessions-0123456789abcdef, quotas: {sessions: 1}}
  locks: {roles: team, tokens: locks-0123456789abcdef, quotas: {locks: 1}}
`})
		testwait.Until(t, "the policy", func() bool {
			apply := proc.Program{Args: []string{command, "auth", "apply", dir + "/policy", "--server", c.Endpoints()}}
			return apply.Run() == nil // the cluster's version rises soon after its start
		})
		as := func(identity string, args ...string) []string {
			flags := []string{"--server", c.Endpoints(), "--auth-token-file", filepath.Join(dir, identity)}
			return slices.Concat([]string{command}, args, flags)
		}
		for _, quota := range []string{"sessions", "locks"} {
			handle := filepath.Join(dir, quota+".handle")
			run(t, nil, as(quota, "lock", "acquire", "other", "--for", "1h", "--handle", handle)...)
			waiter := proc.Program{Args: append(as(quota, "run", "job", "--wait", "10m"), "--", "echo", "worked")}
			check(t, waiter.Start())
			t.Cleanup(waiter.Kill)
			must(waiter.AwaitOutput(regexp.MustCompile("still trying.*" + quota + " quota")))(t)
			run(t, nil, as(quota, "lock", "release", "--handle", handle)...)
			must(waiter.AwaitOutput(regexp.MustCompile("worked")))(t)
		}
	})
}
