package servecmd

import (
	"os"
	"strings"
	"testing"
)

func TestConfigSpellings(t *testing.T) {
	dir := t.TempDir()
	t.Chdir(dir)
	if err := os.MkdirAll("etc/old", 0o700); err != nil {
		t.Fatal(err)
	}
	const members = "a=h:1,b=h:2,c=h:3"
	for _, c := range []struct{ file, flag, want string }{ // without a flag, want is an error
		{"initial-cluster: [a=h:1, b=h:2, c=h:3]", "initial-cluster", members},
		{"initial_cluster:\n  a: h:1\n  b: http://h:2/\n  c: h:3", "initial-cluster", members},
		{"initialCluster:\n- a: h:1\n- b: h:2\n- c = h:3\n---\n", "initial-cluster", members},
		{"initial-cluster: |\n  a=h:1,\n  b=h:2\n  c=h:3,\n", "initial-cluster", members},
		{"operator-cert-name: [Ann Lee, ops]", "operator-cert-name", "Ann Lee,ops"},
		{"\ufeffLOG_LEVEL:\u00a0WARNING\rpprof: yes\r", "log-level", "warn"},
		{"listen: &a h:1\nadvertise: *a", "advertise", "h:1"},
		{"listen: https://h:1/\ncert: c.pem", "listen", "h:1"},
		{"data: ~/hf", "data", "/home/ann/hf"},
		{"data: new", "data", "new"},
		{"data: ${CONFIG_DIR}/old", "data", dir + "/etc/old"},
		{"data: old", "", "write ${CONFIG_DIR}/old"},
		{"data: ${STATE_DIRECTORY}/hf", "", "STATE_DIRECTORY is not set"},
		{"listen: https://h:1", "", "TLS is not configured: set --cert"},
		{"join: [https://h:1]", "", "TLS is not configured: set --peer-cert"},
		{"join: []", "", "has no value"},
		{"join: ','", "", "the list is empty"},
		{"operator-cert-name: [&a " + strings.Repeat("a", 2000) + strings.Repeat(", *a", 2000) + "]", "", "aliases that expand"},
		{"operator-cert-name: ['Lee, Ann']", "", "comma inside"},
		{"log-level: info\nlog_level: warn", "", "already set on line 1"},
		{"log-level: " + strings.Repeat("x", 500_000), "", "(500000 bytes)"},
	} {
		if err := os.WriteFile("etc/c.yaml", []byte(c.file), 0o600); err != nil {
			t.Fatal(err)
		}
		cmd, env := NewServe(), map[string]string{"HOLDFAST_CONFIG": "\"etc/c.yaml\"\r", "HOME": "/home/ann"}
		err := layerConfig(cmd.Flags(), func(name string) (string, bool) { return env[name], true })
		if c.flag == "" {
			if err == nil || !strings.Contains(err.Error(), c.want) || len(err.Error()) > 300 {
				t.Errorf("%.80q: got %.400v, want a short error with %q", c.file, err, c.want)
			}
		} else if got := cmd.Flag(c.flag).Value.String(); err != nil || got != c.want {
			t.Errorf("%q: got %q, %v; want %q", c.file, got, err, c.want)
		}
	}
}
