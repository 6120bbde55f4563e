//go:build integration

package main

import (
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"testing"
	"time"

	"holdfast/cmd/internal/cli/exit"
	"holdfast/engine/cluster"
	"holdfast/internal/harness/port"
	"holdfast/internal/testkit/lockertest"
)

func TestCommandsShowIdentities(t *testing.T) {
	t.Parallel()
	const secret = "-3f9c1e7a5b8d2046c1e7"
	dir, etcd := t.TempDir(), port.For(t)
	srv := dev(t, "--etcd-listen", etcd)
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	write := func(name, text string) string {
		check(os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600))
		return filepath.Join(dir, name)
	}
	as := func(name string) []string {
		return append(srv.on(), "HOLDFAST_AUTH_TOKEN_FILE="+write(name, name+secret))
	}
	run(t, 0, srv.on(), "auth", "usage").says("no access policy")
	run(t, 0, srv.on(), "auth", "apply", write("policy", strings.ReplaceAll(`
roles: {admin: [{allow: operate, locks: "*"}], team: [{allow: lock, locks: job, keys: job}]}
identities:
  ops: {roles: admin, tokens: ops$}
  red: {roles: team, tokens: red$, quotas: {locks: 2, stored-bytes: 1MiB}}
  blue: {roles: team, tokens: blue$}`, "$", secret)))
	ops, red, blue := as("ops"), as("red"), as("blue")

	holder, err := cluster.Dial(t.Context(), srv.addr, &cluster.Options{AuthToken: "red" + secret, Label: "worker", Host: "h1", TTL: time.Hour})
	check(err)
	defer lockertest.Close(holder)
	grant, err := holder.Acquire(t.Context(), "job", cluster.AcquireOptions{})
	check(err)
	defer runtime.KeepAlive(grant) // a collected grant is released
	start(t, blue, "run", "job", "--ttl", "1h", "--", "true")
	eventually(t, "a waiter", func() bool {
		l, err := holder.Get(t.Context(), "job", cluster.GetOptions{})
		return err == nil && l.Waiters == 1
	})
	for _, call := range [][2]string{{"lease/grant", `{"ID":26,"TTL":3600}`}, {"lock/lock", `{"name":"am9i","lease":26}`}} {
		req, err := http.NewRequest(http.MethodPost, "http://"+etcd+"/v3/"+call[0], strings.NewReader(call[1]))
		check(err)
		req.Header.Set("Authorization", "red"+secret)
		res, err := http.DefaultClient.Do(req)
		check(err)
		check(res.Body.Close())
	}
	run(t, exit.Conflict, red, "run", "job/2", "--", "true").says("locks quota")

	for _, c := range []struct {
		env        []string
		line, want string
	}{
		{ops, "lock get job", `(?s)identity: +red\n.*place 1: .* as blue, session`},
		{ops, "lock get job -o json", `"identity":"red".*"identity":"blue"`},
		{ops, "lock list", `(?s)IDENTITY.*job +held +\d+ +red +"worker" on h1`},
		{ops, "lock queues", ` as blue\n`},
		{ops, "lock queues -o json", `"identity":"blue"`},
		{ops, "lock list --etcd", `job/ +held +0+1a +red +127.0.0.1`},
		{blue, "lock list --etcd job -o json", `"name":"am9iLw==","queue":true,.*"identity":"red","etcd_lease":"0+1a"`},
		{ops, "session list --identity blue", `^ID +IDENTITY.*\n\d+ +blue .*\n$`},
		{blue, "session list -o json", `^{"id":"\d+","identity":"blue".*\n$`},
		{ops, "top -o text", `(?s)job +held +\d+ +red .* as blue for .*\d+ +red +"worker"`},
		{ops, "auth usage", `blue +1 +1 +0B +0 *\nops .*\nred +2 +2/2 +262B/1MiB +0 +locks: 1\n$`},
		{red, "auth usage -o json", `^{"identity":"red",.*{"name":"locks","limit":2,"used":2,"refused":1}.*\n$`},
	} {
		if out := run(t, 0, c.env, strings.Fields(c.line)...).stdout.String(); !regexp.MustCompile(c.want).MatchString(out) {
			t.Errorf("%s: want %s, got\n%s", c.line, c.want, out)
		}
	}
}
