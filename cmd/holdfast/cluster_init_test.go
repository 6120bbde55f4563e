//go:build integration

package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"holdfast/cmd/internal/cli/exit"
	"holdfast/internal/harness/port"
)

// initCluster runs cluster init for members on free ports.
func initCluster(t *testing.T, names ...string) (dir, servers string) {
	dir = filepath.Join(t.TempDir(), "cluster")
	args := []string{"cluster", "init", "--dir", dir}
	for _, name := range names {
		addr := port.For(t)
		servers += addr + ","
		args = append(args, name+"="+addr+strings.TrimPrefix(port.For(t), "127.0.0.1"))
	}
	run(t, exit.OK, nil, args...)
	return dir, servers
}

func TestClusterInit(t *testing.T) {
	t.Parallel()
	dir, servers := initCluster(t, "a", "b", "c")
	key := readFile(dir + "/ca/ca.key")
	run(t, exit.Failure, nil, "cluster", "init", "--dir", dir).says("not empty")
	if key == "" || key != readFile(dir+"/ca/ca.key") {
		t.Fatal("the CA key is missing or was overwritten")
	}
	files, _ := filepath.Glob(dir + "/*/*")
	for _, file := range files {
		if info, err := os.Stat(file); err != nil || info.Mode() != 0o600 {
			t.Errorf("%s is not private: %v", file, err)
		}
	}
	as := func(who string) []string {
		at := filepath.Join(dir, who)
		return []string{"HOLDFAST_SERVER=" + servers, "HOLDFAST_CA=" + at + "/ca.pem", "HOLDFAST_CERT=" + at + "/cert.pem", "HOLDFAST_KEY=" + at + "/key.pem"}
	}
	run(t, exit.Usage, as("client"), "serve", "--config", dir+"/a/holdfast.yaml").says("unset HOLDFAST_CA")
	for _, name := range []string{"a", "b", "c"} {
		moved := filepath.Join(t.TempDir(), "another $host")
		if err := os.Rename(filepath.Join(dir, name), moved); err != nil {
			t.Fatal(err)
		}
		start(t, nil, "serve", "--config", moved+"/holdfast.yaml")
	}
	eventually(t, "a leader", func() bool { return start(t, as("client"), "value", "put", "v", "1").wait() == exit.OK })
	run(t, exit.Failure, as("client"), "session", "end", "7").says("operator")
	run(t, exit.Missing, as("operator"), "session", "end", "7")
	for _, mistake := range [][]string{{"--ca", dir + "/ca/peer-ca.pem"}, {"--ca", dir + "/ca/ca.pem"}, {}} {
		text := run(t, exit.Unreachable, nil, append([]string{"lock", "list", "--server", servers}, mistake...)...).stderr.String()
		if len(text) > 300 || !strings.HasPrefix(text, "holdfast: the server") {
			t.Errorf("want the cause first and once, got %s", text)
		}
	}
}

// The server only warned, and its peer port trusted the certificates of clients.
func TestSharedAuthorityIsRefused(t *testing.T) {
	t.Parallel()
	dir, _ := initCluster(t, "a")
	serve := []string{"serve", "--config", dir + "/a/holdfast.yaml"}
	run(t, exit.OK, nil, append(serve, "--check")...)
	shared := append(serve, "--ca", dir+"/ca/peer-ca.pem")
	run(t, exit.Permanent, nil, shared...).says("share the authority", "signs nothing else")
	run(t, exit.Permanent, nil, append(shared, "--check")...).says("share the authority")
}
