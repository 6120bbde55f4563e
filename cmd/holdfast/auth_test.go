//go:build integration

package main

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"holdfast/cmd/internal/cli/exit"
)

func TestAuthCommands(t *testing.T) {
	t.Parallel()
	dir, srv := t.TempDir(), dev(t)
	write := func(name, text string) string {
		path := filepath.Join(dir, name)
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	as := func(name string) []string {
		return append(srv.on(), "HOLDFAST_AUTH_TOKEN_FILE="+write(name, name+"-0123456789abcdef\n"))
	}
	const file = `
roles: {admin: [{allow: operate, locks: "*"}], team: [{allow: [lock, write], locks: team/a}]}
identities:
  ops: {roles: admin, tokens: ops-0123456789abcdef}
  team: {roles: team, tokens: team-0123456789abcdef, quotas: {sessions: 5, max-ttl: 1h}}
`
	ops, team := as("ops"), as("team")
	run(t, exit.Usage, srv.on(), "auth", "apply", write("bad", strings.ReplaceAll(file, "operate", "read"))).says("lock out every operator")
	run(t, 0, srv.on(), "auth", "apply", "--check", write("policy", file))
	run(t, exit.Missing, srv.on(), "auth", "show").says("no access policy")
	run(t, 0, srv.on(), "auth", "apply", write("policy", "\ufeff"+strings.ReplaceAll(file, "\n", "\r\n"))).says("from now on")
	run(t, 0, ops, "auth", "apply", write("shown", run(t, 0, ops, "auth", "show").stdout.String()))

	for _, line := range []string{"auth whoami", "lock list", "session list", "cluster status", "refusals", "value put team/a x"} {
		run(t, exit.Failure, srv.on(), strings.Fields(line)...).says("no credential was presented", "--auth-token-file")
		run(t, 0, team, strings.Fields(line)...)
	}
	job := func(args ...string) []string { return slices.Concat(args, []string{"--", binary(t), "version"}) }
	run(t, 0, team, job("run", "team/a/job")...)
	run(t, exit.Failure, team, job("run", "team/ab")...).says(`identity "team" lacks the lock right`)
	run(t, exit.Conflict, team, job("run", "team/a", "--ttl", "2h")...).says("max-ttl quota")
	run(t, 0, team, "auth", "can", "lock", "team/a")
	run(t, exit.Failure, ops, "auth", "can", "lock", "team/a", "--etcd", "--as", "team")
	for _, line := range []string{"auth disable", "auth apply " + write("policy", file), "cluster status --hash"} {
		p := run(t, exit.Failure, team, strings.Fields(line)...)
		if p.says(`identity "team" lacks the`, "auth whoami"); strings.Contains(p.stderr.String(), "authenticate") {
			t.Errorf("%s tells a known caller to authenticate: %s", line, p.stderr.String())
		}
	}
	weak := write("weak", strings.Replace(file, "team-0123456789abcdef", "/etc/holdfast/team.token", 1))
	run(t, exit.Usage, ops, "auth", "apply", weak).says("looks like the path of a file")
	run(t, exit.Usage, nil, "auth", "apply", "--check", weak).says("looks like the path of a file")
	backup := filepath.Join(dir, "backup")
	run(t, 0, ops, "backup", backup)
	if out := run(t, 0, nil, "backup", "verify", backup).stdout.String(); !strings.Contains(out, "revision 2 (identities: 2, roles: 2)") {
		t.Errorf("backup verify does not describe the policy: %s", out)
	}
	run(t, 0, ops, "auth", "disable")
	run(t, 0, srv.on(), "lock", "list")
}
