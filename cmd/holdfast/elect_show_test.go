//go:build integration

package main

import (
	"encoding/json"
	"os"
	"strings"
	"syscall"
	"testing"

	"holdfast/cmd/internal/cli/electcmd"
	"holdfast/cmd/internal/cli/exit"
)

func TestElectShowsThePrimaryOnEngines(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"postgres", "etcd"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w := foreignWorlds[name](t)
			env := w.env(w.servers)
			run(t, exit.Missing, nil, "elect", "office", "--show", "--engine", w.engine(w.servers[0])).says("has no primary")
			follower := start(t, env, "elect", "office", "--show", "--follow")
			eventually(t, "the first line", func() bool { return follower.stdout.String() == "nobody\n" })

			primary := start(t, env, "elect", "office", "--label", "10.0.0.7:8080", "--", "sh", "-c", `echo "$HOLDFAST_TOKEN"; exec sleep 1000`)
			eventually(t, "a primary", func() bool { return strings.HasSuffix(primary.stdout.String(), "\n") })
			var shown electcmd.PrimaryJSON
			noError(t, json.Unmarshal([]byte(run(t, 0, env, "elect", "office", "--show", "-o", "json").stdout.String()), &shown))
			host, _ := os.Hostname()
			if !shown.Primary || shown.Label != "10.0.0.7:8080" || shown.Host != host || shown.Token+"\n" != primary.stdout.String() || shown.Value != nil {
				t.Errorf("--show printed %+v for the token %s", shown, primary.stdout)
			}
			eventually(t, "the change", func() bool { return strings.Contains(follower.stdout.String(), shown.Label) })
			for _, p := range []*program{follower, primary} {
				p.signal(syscall.SIGTERM)
				p.expect(0)
			}
		})
	}
}

func TestElectShowNamesAnUnreachableDatabase(t *testing.T) {
	t.Parallel()
	for _, follow := range []string{"--follow=false", "--follow"} {
		run(t, exit.Unreachable, nil, "elect", "office", "--show", follow, "--engine", "postgres://me@127.0.0.1:1/db").says("PostgreSQL at", "connection refused")
	}
}
