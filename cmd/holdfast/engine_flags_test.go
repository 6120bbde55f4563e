//go:build integration

package main

import (
	"cmp"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"holdfast/cmd/internal/cli"
	"holdfast/cmd/internal/cli/cronlink"
	"holdfast/cmd/internal/cli/exit"
	"holdfast/cmd/internal/cli/flags"
	"holdfast/cmd/internal/foreign"
	"holdfast/internal/testkit/pgtest"
)

// portableFlags take effect on other engines. The tests of foreignWorlds show that, except
// for --health-listen and --forward-sighup, which use no engine, and TLS, which package foreign implements.
var portableFlags = strings.Fields(`engine ca cert key ttl grace label wait no-wait conflict-exit-code allow-leftovers arm arm-header-file
	let-finish require-fencing fence trust-proxy allow-unused-fence rest stop-on-success stop-on-failure health-listen forward-sighup help`)

// keyFlags take effect on PostgreSQL, as keyCases and operatorCases show.
var keyFlags = strings.Fields("schedule time-zone once-for remember retry-failed max-hold")

// eachFlag calls f with every flag of cmd, as an argument with a valid value.
func eachFlag(t *testing.T, cmd *cobra.Command, f func(name, arg string)) {
	token := writeExecutable(t, "0123456789abcdef0123")
	samples := map[string]string{"server": "127.0.0.1:1", "health-listen": "127.0.0.1:0", "ca": "system", "token": "2", "auth-token-file": token}
	visit := func(flag *pflag.Flag) {
		if flag.Name == cronlink.Flag {
			return // it needs cron's pipes, and cronCases use it on PostgreSQL
		}
		for _, value := range []string{cmp.Or(samples[flag.Name], "2s"), "2", "true", "json"} {
			if flag.Value.Set(value) == nil {
				f(flag.Name, "--"+flag.Name+"="+value)
				return
			}
		}
		t.Errorf("%s --%s needs a sample value", cmd.Name(), flag.Name)
	}
	cmd.LocalFlags().VisitAll(visit)
	cmd.InheritedFlags().VisitAll(visit)
}

// A list of forbidden flags missed --once-for, so the job ran on every host.
func TestEveryFlagIsPortableOrRefused(t *testing.T) {
	find := func(name string) *cobra.Command {
		cmd, _, err := cli.NewRoot().Find([]string{name})
		noError(t, err)
		return cmd
	}
	for _, form := range foreign.Forms {
		scheme, _, _ := strings.Cut(form, "HOST")
		engine := scheme + "127.0.0.1:1"
		switch scheme {
		case "postgres://":
			engine += "/app"
		case "redis+sentinel://":
			engine += "/main"
		case "redlock://":
			engine += ",127.0.0.1:2,127.0.0.1:3"
		}
		for _, command := range []string{"run", "elect"} {
			eachFlag(t, find(command), func(name, arg string) {
				// The missing command ends an accepted command line before it connects.
				code, _, stderr := execute(command, "a", arg, "--engine", engine, "--", "/no/such/command")
				refused := code == exit.Usage && (strings.Contains(stderr, name+" cannot be used with") || strings.Contains(stderr, name+" requires --show"))
				portable := slices.Contains(portableFlags, name) || command == "run" && name == "output" ||
					scheme == "postgres://" && (slices.Contains(keyFlags, name) || name == "limit" || name == "shared") ||
					name == "show" && (scheme == "postgres://" || scheme == "etcd://")
				if refused == portable {
					t.Errorf("%s %s on %s: code %d, %q", command, arg, scheme, code, stderr)
				}
			})
		}
		t.Setenv(flags.EnvEngine, engine)
		for _, sub := range find("lock").Commands() {
			lockRefusesEngine(t, sub, engine)
		}
	}
}

func lockRefusesEngine(t *testing.T, sub *cobra.Command, engine string) {
	line := []string{"lock", sub.Name()}
	for len(line) < 4 && sub.ValidateArgs(line[2:]) != nil {
		line = append(line, "a")
	}
	if sub.Flag("engine") != nil {
		lockReadsOnlyPostgreSQL(t, sub, line, engine)
		return
	}
	if code, _, stderr := execute(append(line, "--engine", engine)...); code != exit.Usage {
		t.Errorf("%s --engine: code %d, %q", line, code, stderr)
	}
	switch sub.Name() {
	case "renew", "release":
		return // the handle selects a Holdfast server
	case "acquire":
		line = append(line, "--for=1h", "--handle", filepath.Join(t.TempDir(), "handle"))
	}
	eachFlag(t, sub, func(name, arg string) {
		if name == "server" {
			return // it overrides the variable
		}
		if code, _, stderr := execute(append(line, arg)...); code != exit.Usage || !strings.Contains(stderr, "needs a Holdfast server") {
			t.Errorf("%s %s with %s: code %d, %q", line, arg, engine, code, stderr)
		}
	})
}

// lockReadsOnlyPostgreSQL checks that a command asks the selected database, and never the default server.
func lockReadsOnlyPostgreSQL(t *testing.T, sub *cobra.Command, line []string, engine string) {
	if sub.Name() == "revoke" {
		line = append(line, "--token=2")
	}
	eachFlag(t, sub, func(name, arg string) {
		if name == "server" {
			return // it overrides the variable
		}
		line := slices.Clone(line)
		if name == "succeeded-within" {
			line = append(line, "a")
		}
		accepted := []string{
			"output", "succeeded-within", "held-over", "waited-over", "prefix", "except", "ca", "token", "now",
		}
		want := exit.Usage
		if strings.HasPrefix(engine, "postgres://") && slices.Contains(accepted, name) {
			want = exit.Unreachable
		}
		if code, _, stderr := execute(append(line, arg)...); code != want || code == exit.Unreachable && !strings.Contains(stderr, "PostgreSQL at") {
			t.Errorf("%s %s with %s: code %d, %q", line, arg, engine, code, stderr)
		}
	})
}

// flagsTakeEffect covers the portable flags that runAndLose and electAndLeave do not use.
func flagsTakeEffect(t *testing.T, w foreignWorld) {
	env, gate := w.env(w.servers), filepath.Join(t.TempDir(), "gate")
	primary := start(t, env, "elect", "flags", "--rest", "1ms", "--", "sh", "-c", `[ -e "$0" ] && exec sleep 1000; touch "$0"`, gate+".ran").runs("sleep")
	run(t, 3, env, "run", "flags", "--no-wait", "--conflict-exit-code", "3", "--", "true")
	primary.signal(syscall.SIGTERM)
	run(t, 7, env, "elect", "flags", "--stop-on-failure", "--", "sh", "-c", "exit 7")
	if !w.fenced {
		run(t, exit.Usage, env, "run", "flags", "--arm", "file="+gate, "--", "true").says("no fencing tokens")
		run(t, exit.Usage, env, "run", "flags", "--fence", "URL", "--", "true").says("no fencing tokens")
		return
	}
	postgres, err := pgtest.Start()
	noError(t, err)
	t.Cleanup(func() { noError(t, postgres.Stop()) })
	run(t, 0, append(env, "URL="+postgres.TCP("postgres")), "run", "flags", "--fence", "URL", "--trust-proxy", "--",
		"sh", "-c", `psql "$URL" -XAtc 'SELECT lock FROM holdfast.holdfast_join_session WHERE pid = pg_backend_pid()'`).prints("flags")
	token := run(t, 0, env, "run", "flags", "--require-fencing", "--arm", "file="+gate, "--", "printenv", "HOLDFAST_TOKEN").stdout.String()
	run(t, 0, nil, "gate", "show", "--lock", "flags", "--kind", "file", "--path", gate, "-o", "json").prints(strings.TrimSpace(token))
}
