package remote

import (
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"holdfast/cmd/internal/cli/exit"
)

func TestServerList(t *testing.T) {
	for _, c := range []struct {
		argv []string
		env  string
		want string // or what the error says
	}{
		{nil, "", "127.0.0.1:7433"},
		{nil, "db1:7433, db2:7433", "db1:7433,db2:7433"},
		{[]string{"--server", "[::1]:1"}, "db1:7433", "[::1]:1"},
		{nil, "db1", "db1:7433"},
		{nil, "postgres://db/shop?password=secret", "HOLDFAST_SERVER: the address is a database's"},
		{nil, "ann:secret@db:1", "HOLDFAST_SERVER: an address has credentials"},
		{nil, "7433", `HOLDFAST_SERVER "7433"`},
		{[]string{"--server", ""}, "", "want host:port"},
		{[]string{"--server", "a:1,,b:2"}, "", "a:1,b:2"},
		{[]string{"--server", "a:0"}, "", "want 1 to 65535"},
		{[]string{"--server", ":7433"}, "", "has no host"},
		{[]string{"--server", "http://a:1"}, "", "a:1"},
		{[]string{"--server", "a/b:1"}, "", "want host:port"},
		{[]string{"--server", strings.Repeat("a:1,", maxServers) + "b:2"}, "", "names 65 servers: want 1 to 64"},
	} {
		t.Setenv(EnvServer, c.env)
		cmd := &cobra.Command{}
		AddServerFlags(cmd)
		if err := cmd.ParseFlags(c.argv); err != nil {
			t.Fatal(err)
		}
		got, err := Servers(cmd)
		if err != nil {
			if exit.Code(err) != exit.Usage {
				t.Errorf("%q: code %d, want %d", c.argv, exit.Code(err), exit.Usage)
			}
			got = err.Error()
		}
		if (err == nil && got != c.want) || !strings.Contains(got, c.want) || strings.Contains(got, "secret") {
			t.Errorf("%q with %q: got %q, want %q", c.argv, c.env, got, c.want)
		}
	}
}
