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
		writeFiles(t, dir, map[string]string{"token": "team-0123456789abcdef", "policy": `
roles: {admin: [{allow: operate, locks: "*"}], team: [{allow: lock, locks: "*"}]}
identities:
  ops: {roles: admin, tokens: ops-0123456789abcdef}
  team: {roles: team, tokens: team-0123456789abcdef, quotas: {sessions: 1}}
`})
		testwait.Until(t, "the policy", func() bool {
			apply := proc.Program{Args: []string{command, "auth", "apply", dir + "/policy", "--server", c.Endpoints()}}
			return apply.Run() == nil // the cluster's version rises soon after its start
		})
		asTeam := func(args ...string) []string {
			flags := []string{"--server", c.Endpoints(), "--auth-token-file", filepath.Join(dir, "token")}
			return slices.Concat([]string{command}, args, flags)
		}
		run(t, nil, asTeam("lock", "acquire", "other", "--for", "1h", "--handle", dir+"/handle")...)
		waiter := proc.Program{Args: append(asTeam("run", "job", "--wait", "10m"), "--", "echo", "worked")}
		check(t, waiter.Start())
		t.Cleanup(waiter.Kill)
		must(waiter.AwaitOutput(regexp.MustCompile("still trying.*sessions quota")))(t)
		run(t, nil, asTeam("lock", "release", "--handle", dir+"/handle")...)
		must(waiter.AwaitOutput(regexp.MustCompile("worked")))(t)
	})
}
