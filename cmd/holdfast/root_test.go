package main

import (
	"bytes"
	"strings"
	"testing"

	"holdfast/cmd/internal/cli"
	"holdfast/cmd/internal/cli/exit"
	"holdfast/cmd/internal/cli/supervise"
)

// execute runs a command line in this process; for those that end before anything
// is started.
func execute(args ...string) (code int, stdout, stderr string) {
	var out, errs bytes.Buffer
	code = cli.Execute(args, &out, &errs)
	return code, out.String(), errs.String()
}

func TestUsageErrors(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		args string
		want string
	}{
		{"", "needs a subcommand: "},
		{"frobnicate", `unknown command "frobnicate" for holdfast; available commands: `},
		{"lock", "needs a subcommand: acquire, check, clear-run, get, list, queues, release, renew, reopen, revoke, watch"},
		{"lock steal", `unknown command "steal" for holdfast lock; available commands: acquire, check, clear-run, get, list, queues, release, renew, reopen, revoke, watch`},
		{"session", "needs a subcommand: end, list"},
		{"lock get", "want exactly: NAME"},
		{"lock get a b", "got 2 arguments, want exactly: NAME"},
		{"version x", "got 1 argument, want no arguments"},
		{"lock list a b", "want exactly: [PREFIX]"},
		{"lock get a -o xml", "want one of: text, json"},
		{"lock get a --server nowhere:x:1", "want host:port"},
		{"lock revoke a", "--token N is missing"},
		{"lock revoke a --token 0", "want the number of a grant"},
		{"lock revoke a --token x", "want the number of a grant"},
		{"lock revoke a --token 9223372036854775808", "want the number of a grant"},
		{"lock watch a --prefix b", "cannot be combined"},
		{"lock watch a --after x", "want a revision"},
		{"session end", "want exactly: ID"},
		{"session end x", "want a number"},
		{"session end 0", "want a number"},
		{"version extra", "want no arguments"},
		{"version --frob", "unknown flag: --frob"},
		{"serve extra", "want no arguments"},
		{"serve --listen 0.0.0.0:7433", "--insecure"},
		{"serve --listen :7433", "--insecure"},
		{"serve --max-sessions -1", "want a whole number from 1"},
		{"serve --snapshot-every 99", "want a whole number from 100 to 10000000"},
		{"serve --log-format yaml", "want one of: text, json"},
		{"serve --pprof=maybe", "want true or false"},
		{"run a --limit 10001 -- true", "want a whole number from 1 to 10000"},
		{"run a --once-for= -- true", "--once-for: key is empty"},
		{"run a --once-for " + strings.Repeat("x", 129) + " -- true", "key has 129 bytes: want 1 to 128"},
		{"run a --once-for \x1b[2J -- true", `key "\x1b[2J" has the control character U+001B`},
		{"run a --once-for k --once-per 1h -- true", "cannot be combined"},
		{"run a --once-for k --shared -- true", "cannot be combined"},
		{"run a --remember 1h -- true", "--remember needs --once-for"},
		{"run a --once-for k --remember 401d -- true", "want 1s to 400d"},
		{"lock check a", "--succeeded-within is missing"},
		{"lock clear-run a", "want exactly: NAME KEY"},
		{"lock acquire a --handle h", "--for is missing"},
		{"lock acquire a --for 25h --handle h", "want 1s to 24h"},
		{"lock acquire a --for 30 --handle h", "want a number with its unit"},
		{"lock acquire a --for 1m", "--handle is missing"},
		{"lock renew", "--handle is missing"},
		{"dev --log-level loud", "want one of: debug, info, warn, error"},
	} {
		code, stdout, stderr := execute(strings.Fields(c.args)...)
		if code != exit.Usage || !strings.Contains(stderr, c.want) || stdout != "" {
			t.Errorf("holdfast %s: code %d, stdout %q, stderr %q; want code %d and %q", c.args, code, stdout, stderr, exit.Usage, c.want)
		}
		if strings.Count(stderr, "\n") != 1 || !strings.HasPrefix(stderr, "holdfast: ") {
			t.Errorf("holdfast %s: stderr %q, want one line that begins with the program's name", c.args, stderr)
		}
	}
}

func TestHiddenSubcommandsRefusePeople(t *testing.T) {
	t.Parallel()
	for _, args := range [][]string{{supervise.GuardCommand}, {supervise.GuardCommand, "99999,3,4", "1s", "/bin/true", "true"}, {supervise.ChildCommand, "x", "1", "/bin/true", "true"}} {
		if code, _, _ := execute(args...); code != exit.Usage {
			t.Errorf("%q: code %d, want %d", args, code, exit.Usage)
		}
	}
}

func TestHelpBeginsWithUsageAndExamples(t *testing.T) {
	t.Parallel()
	for _, sub := range []string{"run", "elect"} {
		_, stdout, _ := execute(sub, "--help")
		start, _, _ := strings.Cut(stdout, "\nExit codes:")
		if !strings.HasPrefix(start, "Usage:\n  holdfast "+sub+" NAME [flags] -- CMD [ARG…]\n\nExamples:\n") || !strings.Contains(start, "--fence") {
			t.Errorf("%s --help begins with:\n%s", sub, start)
		}
	}
}

func TestHelpHasTheExitCodes(t *testing.T) {
	t.Parallel()
	code, stdout, _ := execute("run", "--help")
	stdout = strings.Join(strings.Fields(stdout), " ")
	for _, want := range []string{"64", "69", "75", "79", "126", "127", "128+n", "--conflict-exit-code", "gate"} {
		if code != 0 || !strings.Contains(stdout, want) {
			t.Errorf("run --help does not speak of %s", want)
		}
	}
	if strings.Contains(stdout, "(default 1) (default 1)") || !strings.Contains(stdout, "1 to 10000") {
		t.Errorf("run --help says %q of --limit", stdout)
	}
	for sub, want := range map[string]string{"serve": "0        stopped on request", "dev": "0        stopped on request", "drill": "kill -9"} {
		if _, stdout, _ := execute(sub, "--help"); !strings.Contains(stdout, want) || !strings.Contains(stdout, "64   ") || strings.Contains(stdout, "66   ") || strings.Contains(stdout, "69   ") != (sub == "drill") {
			t.Errorf("%s --help has %q, want %q and only the exit codes that it has", sub, stdout, want)
		}
	}
	for sub, want := range map[string]string{
		"serve": "70       ", "auth show": "66       there is no policy", "backup": "access policy",
		"cluster remove": "66       no such member", "gate move": "66       the resource has no gate",
	} {
		if _, stdout, _ := execute(append(strings.Fields(sub), "--help")...); !strings.Contains(stdout, want) || strings.Count(stdout, "66") > 1 {
			t.Errorf("%s --help has %q, want %q and at most one meaning of 66", sub, stdout, want)
		}
	}
	for _, sub := range []string{"lock list", "lock get", "lock watch", "lock revoke", "session list", "session end"} {
		if _, stdout, _ := execute(append(strings.Fields(sub), "--help")...); !strings.Contains(stdout, "66       no such lock or session") {
			t.Errorf("%s --help has no exit codes", sub)
		}
	}
}
