package servecmd

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// --join used to conflict with the initial-cluster in the config file of "cluster init".
func TestFirstSourceDecidesBetweenJoinAndInitialCluster(t *testing.T) {
	const founder, joiner = "name: a\ninitial-cluster: a=h:1\n", "name: a\njoin: h:2\n"
	for _, c := range []struct{ args, envJoin, file, want string }{
		{"--join h:3", "", founder, "h:3||h:1"},
		{"", "h:4", founder, "h:4||h:1"},
		{"--initial-cluster a=h:5", "", joiner, "|a=h:5|"},
		{"--initial-cluster a=h:5", "h:4", joiner, "|a=h:5|"},
		// Within one source both stay, and the server refuses them.
		{"", "", founder + "join: h:2\n", "h:2|a=h:1|"},
		{"--join h:3 --initial-cluster a=h:5", "", founder, "h:3|a=h:5|"},
	} {
		cmd, path := NewServe(), filepath.Join(t.TempDir(), "config.yaml")
		err := os.WriteFile(path, []byte(c.file), 0o600)
		if err == nil {
			err = cmd.ParseFlags(append(strings.Fields(c.args), "--config", path))
		}
		if err == nil {
			err = layerConfig(cmd.Flags(), func(name string) (string, bool) { return map[string]string{"HOLDFAST_JOIN": c.envJoin}[name], true })
		}
		if got := fmt.Sprintf("%s|%s|%s", cmd.Flag("join").Value, cmd.Flag("initial-cluster").Value, cmd.Flag("peer-advertise").Value); err != nil || got != c.want {
			t.Errorf("%+v: got %s, %v", c, got, err)
		}
	}
}
