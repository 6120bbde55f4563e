package cli

import (
	"strings"
	"testing"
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
		"--help":              "\nOperations:\n",
		"help":                "\n  completion ",
		"serve --help":        "after bootstrap, used only to find members whose addresses changed",
		"status --server h:1": `unknown command "status" for holdfast; did you mean 'holdfast cluster status'?`,
		"put --server h:1":    "did you mean 'holdfast value put'?",
		"lock ls --help":      "did you mean 'holdfast lock list'?",
		"sevre":               "did you mean 'holdfast serve'?",
		"lock list --sever x": "did you mean --server?",
		"lock list --server http://ann:secret@h:1": `"http://…@h:1": the URL has`,
	} {
		var out strings.Builder
		if Execute(strings.Fields(line), &out, &out); !strings.Contains(out.String(), want) {
			t.Errorf("holdfast %s: got %q, want %q", line, &out, want)
		}
	}
}
