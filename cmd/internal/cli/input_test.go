package cli

import (
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"holdfast/cmd/internal/cli/exit"
)

// A flag's kind follows from its help text, so rewording could change it unnoticed.
func TestEveryCommandNormalizesItsFlags(t *testing.T) {
	t.Setenv("HOME", "/home/ann")
	for _, c := range []struct{ command, flags, typed, want string }{
		{"serve", "data config cert key ca peer-cert peer-key peer-ca operator-token-file sequencer-key", "~/x\r", "/home/ann/x"},
		{"serve", "listen advertise peer-listen peer-advertise join", "http://h:1/", "h:1"},
		{"gate http", "marks control cert key ca report-ca report-cert report-key sequencer-keys", "'~/x'", "/home/ann/x"},
		{"gate http", "listen report-to", "http://h:1/", "h:1"},
		{"gate http", "upstream", " http://h:1\r", "http://h:1"},
		{"gate show", "path", "$HOME/x", "/home/ann/x"},
		{"gate show", "dsn", `"password=$HOME"`, "password=$HOME"},
		{"restore", "data", "~/x", "/home/ann/x"},
		{"elect", "ca cert key", "~/x", "/home/ann/x"},
		{"run", "engine", "'etcd://h:1'\r", "etcd://h:1"},
		{"run", "arm", "SQLite=~/x", "[sqlite=/home/ann/x]"},
		{"run", "once-per once_per", "1 Week", "7d"},
		{"run", "value label", ` "$HOME" `, ` "$HOME" `},
	} {
		for flag := range strings.FieldsSeq(c.flags) {
			cmd, _, _ := NewRoot().Find(strings.Fields(c.command))
			if err := cmd.ParseFlags([]string{"--" + flag, c.typed}); err != nil {
				t.Errorf("%s: %v", c.command, err)
			} else if got := cmd.Flag(flag).Value.String(); got != c.want {
				t.Errorf("%s --%s %q: got %q, want %q", c.command, flag, c.typed, got, c.want)
			}
		}
	}
}

func TestHelpAndSuggestions(t *testing.T) {
	for line, want := range map[string]string{
		"--help":               "\nOperations:\n",
		"help":                 "\n  completion ",
		"serve --help":         "only to find members whose addresses changed",
		"status --server h:1":  `unknown command "status" for holdfast; did you mean 'holdfast cluster status'?`,
		"put --server h:1":     "did you mean 'holdfast value put'?",
		"lock ls --help":       "did you mean 'holdfast lock list'?",
		"job delete x":         "did you mean 'holdfast job retire'?",
		"job rm x":             "did you mean 'holdfast job retire'?",
		"session delete 7":     "did you mean 'holdfast session end'?",
		"lock release x":       "use: holdfast lock revoke x --token N",
		"unlock x":             "holdfast lock get x\nthen use: holdfast lock revoke x --token N",
		"unlock --server h:1":  "use: holdfast lock revoke NAME --token N",
		"unlock":               "use: holdfast lock release --handle FILE",
		"release x":            "use: holdfast lock revoke x --token N",
		"lock unlock x":        "use: holdfast lock revoke x --token N",
		"lock rm x":            "use: holdfast lock revoke x --token N",
		"run x ls -l":          "put '--' before the command: holdfast run x -- ls …",
		"run x df -h":          "put '--' before the command: holdfast run x -- df …",
		"run x -h":             "Usage:",
		"elect x sort --ttl=x": "put '--' before the command: holdfast elect x -- sort …",
		"run x -- a&&b":        "use: -- sh -c 'a&&b'",
		"run x -- TZ=UTC date": "use: -- sh -c 'TZ=UTC date'",
		"sevre":                "did you mean 'holdfast serve'?",
		"lock list --sever x":  "did you mean --server?",
		"lock list --server http://ann:secret@h:1": "--server: an address has credentials",
	} {
		var out strings.Builder
		if Execute(strings.Fields(line), &out, &out); !strings.Contains(out.String(), want) {
			t.Errorf("holdfast %s: got %q, want %q", line, &out, want)
		}
	}
}

// warnings returns what a command prints before it runs.
func warnings(t *testing.T, path []string, args ...string) (text string, parsed bool) {
	t.Helper()
	var out strings.Builder
	root := NewRoot()
	root.SetErr(&out)
	cmd, _, _ := root.Find(path)
	if cmd.ParseFlags(args) != nil {
		return "", false
	}
	if err := root.PersistentPreRunE(cmd, nil); err != nil { // other flags may be missing
		out.WriteString(err.Error())
	}
	return out.String(), true
}

// A flag that takes one value kept the last one in silence.
func TestRepeatedFlagWarnsOnce(t *testing.T) {
	const repeated = " is repeated with different values, and only the last one is used"
	for line, want := range map[string]string{
		"run --ttl 1m --ttl 2m --ttl 3m":      "holdfast: warning: --ttl" + repeated + "\n",
		"run --once-for a --once_for b":       "holdfast: warning: --once-for" + repeated + "\n",
		"run --shared --shared=no":            "holdfast: warning: --shared" + repeated + "\n",
		"run --server a:1 --server b:1":       "holdfast: warning: --server" + repeated + "; to use several, separate them with commas\n",
		"serve --data a --data b":             "holdfast: warning: --data" + repeated + "\n",
		"run --ttl 1m --ttl 60s":              "",
		"run --ttl 1m --label a":              "",
		"run --arm file=a --arm file=b":       "",
		"run --fence DB_ONE --fence DB_OTHER": "",
	} {
		words := strings.Fields(line)
		if got, parsed := warnings(t, words[:1], words[1:]...); !parsed || got != want {
			t.Errorf("holdfast %s: got %q (parsed: %v), want %q", line, got, parsed, want)
		}
	}
}

// gate sql install --table a --table b guarded only b, and succeeded.
func TestRepeatedFlagDropsNothingThatIsProtected(t *testing.T) {
	for command, names := range map[string]string{
		"gate sql install": "table lock lock-template row-token dsn schema", "gate sql uninstall": "table dsn",
		"gate init": "lock dsn path endpoint", "gate move": "lock dsn path", "gate arm": "token lock dsn path",
		"gate http": "upstream lock", "engine install": "engine", "lock renew": "handle", "lock release": "handle",
		"lock revoke": "token", "restore": "require-stopped above", "recover": "above", "serve": "siblings",
	} {
		path := strings.Fields(command)
		for name := range strings.FieldsSeq(names) {
			first, second := "--"+name+"=a:1", "--"+name+"=b:1"
			got, _ := warnings(t, path, first, second)
			if !strings.HasPrefix(got, "--"+name+" is repeated") {
				t.Errorf("holdfast %s %s %s: got %q, want a refusal", command, first, second, got)
			}
			if got, parsed := warnings(t, path, first, first); !parsed || got != "" {
				t.Errorf("holdfast %s %s %[2]s: got %q (parsed: %v)", command, first, got, parsed)
			}
		}
	}
	var out strings.Builder
	code := Execute(strings.Fields("gate sql install --table a --table b --lock x --print"), &out, &out)
	if code != exit.Usage || strings.Contains(out.String(), "TRIGGER") {
		t.Errorf("got exit code %d: %.200s", code, &out)
	}
}

func TestEveryTextFlagWarnsWhenRepeated(t *testing.T) {
	checked := 0
	var visit func(cmd *cobra.Command)
	visit = func(cmd *cobra.Command) {
		cmd.LocalFlags().VisitAll(func(f *pflag.Flag) {
			if f.Value.Type() != "string" {
				return
			}
			got, parsed := warnings(t, strings.Fields(cmd.CommandPath())[1:], "--"+f.Name+"=a:1", "--"+f.Name+"=b:1")
			if !parsed {
				return
			}
			checked++
			if !strings.Contains(got, "--"+f.Name+" is repeated") {
				t.Errorf("%s --%s: got %q", cmd.CommandPath(), f.Name, got)
			}
		})
		for _, sub := range cmd.Commands() {
			visit(sub)
		}
	}
	visit(NewRoot())
	if checked < 100 {
		t.Errorf("only %d flags were checked", checked)
	}
}
