//go:build integration

package main

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	"holdfast/cmd/internal/cli/exit"
	"holdfast/cmd/internal/cli/flags"
	"holdfast/cmd/internal/cli/remote"
	"holdfast/internal/testkit/drivertest"
	"holdfast/internal/testkit/pgtest"
	"holdfast/internal/testkit/testutil"
)

// lossTTL leaves a cluster the time to notice that it has no leader.
const lossTTL = "10s"

// A watchedHolder is a run or elect whose command has started.
type watchedHolder struct {
	*program
	token string
}

func startHolder(t *testing.T, env []string, args ...string) watchedHolder {
	t.Helper()
	if !slices.Contains(args, "--ttl") {
		args = append(args, "--ttl", lossTTL)
	}
	p := start(t, env, append(args, "--grace", "1s", "--", "sh", "-c", `echo "$HOLDFAST_TOKEN_NUMBER"; exec sleep 1000`)...)
	eventually(t, "the command's token", func() bool { return strings.HasSuffix(p.stdout.String(), "\n") })
	return watchedHolder{p, strings.TrimSpace(p.stdout.String())}
}

// explains waits for the line that names the holder's token, and checks its reason.
func (h watchedHolder) explains(reason string) {
	h.t.Helper()
	h.says("; token " + h.token + ", held since ")
	line := regexp.MustCompile(`.*, held since .*`).FindString(h.stderr.String())
	if !strings.Contains(line, reason) {
		h.t.Errorf("want the reason %q:\n%s", reason, h.stderr)
	}
}

// Dropped packets, a lost majority and a stopped database all printed the same sentence.
func TestHoldersExplainAnOutageOfTheCluster(t *testing.T) {
	t.Parallel()
	fleet := newFleet(t, 3, "--log-level", "warn")
	fleet.leader()
	on := []string{remote.EnvServer + "=" + fleet.Endpoints()}
	holders := []watchedHolder{startHolder(t, on, "run", "job"), startHolder(t, on, "elect", "service")}

	single := newFleet(t, 1, "--log-level", "warn")
	silent := startHolder(t, []string{remote.EnvServer + "=" + single.Endpoints()}, "run", "job")
	single.signal(single.leader(), syscall.SIGSTOP)
	fleet.kill(fleet.followers()[0], fleet.leader())

	for _, h := range holders {
		h.explains("a server answered but knew no leader")
	}
	silent.explains("the lock service did not answer")
	single.signal(single.Nodes[0], syscall.SIGCONT)
	silent.expect(exit.Lost)
}

func TestNightOfFaultsOnPostgreSQL(t *testing.T) {
	t.Parallel()
	server := testutil.Must(pgtest.Start())(t)
	t.Cleanup(func() { testutil.Check(t, server.Stop()) })
	address := fmt.Sprint("127.0.0.1:", server.Port())
	through := func(address string) []string {
		return []string{flags.EnvEngine + "=postgres://postgres@" + address + "/postgres"}
	}
	on, proxy := through(address), drivertest.NewProxy(t, address)
	logged := func(event string, fields ...string) {
		t.Helper()
		record := regexp.MustCompile(`holdfast: \{"event":"` + event + `".*` + strings.Join(fields, ".*"))
		eventually(t, "the record "+record.String(), func() bool { return record.MatchString(server.Log()) })
	}
	grant := func(name string, h watchedHolder) string { return `"lock":"` + name + `","token":"` + h.token + `"` }
	run(t, 0, on, "engine", "install")

	// A holder that gives up its lock before the session expires leaves no record. It does so if it is
	// starved before its fault, which therefore follows at once, or if a stray signal kills its guardian.
	paused := startHolder(t, on, "run", "paused")
	paused.signal(syscall.SIGSTOP)
	killed := startHolder(t, on, "run", "killed")
	killed.signal(syscall.SIGKILL)
	cut := startHolder(t, through(proxy.Addr()), "run", "cut")
	proxy.Cut()
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("the paused holder:\n%s\nthe database:\n%s", paused.stderr, server.Log())
		}
	})

	revoked := startHolder(t, on, "elect", "revoked", "--rest", "1h", "--ttl", "30s")
	run(t, 0, on, "lock", "revoke", "revoked", "--token", revoked.token)
	revoked.explains("it was revoked by")
	logged("revoked", grant("revoked", revoked))

	limited := startHolder(t, on, "run", "limited", "--max-hold", "4s", "--ttl", "30s")
	limited.explains("the maximum hold (--max-hold) was reached")
	logged("maximum hold reached", grant("limited", limited))
	run(t, exit.Missing, on, "lock", "get", "limited").says("it reached its maximum hold", limited.token)

	run(t, 3, on, "run", "job", "--once-for", "monday", "--", "sh", "-c", "exit 3")
	run(t, 127, on, "run", "job", "--once-for", "tuesday", "--", "/no/such/command")
	logged("run failed", `"key":"monday"`, `"exit_code":3`)
	logged("run did not start", `"key":"tuesday"`, "the command is missing")

	cut.explains("the database did not answer")
	for name, h := range map[string]watchedHolder{"paused": paused, "killed": killed, "cut": cut} {
		run(t, 0, on, "run", name, "--", "true")
		logged("session expired", grant(name, h))
	}
	paused.signal(syscall.SIGCONT)
	paused.explains("holdfast or its machine was paused")

	stopped := startHolder(t, on, "run", "stopped")
	testutil.Check(t, server.Shutdown())
	stopped.explains("as when it")
	stopped.expect(exit.Lost)
}
