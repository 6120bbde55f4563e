//go:build integration

package deploy

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"
)

// startImage runs the Dockerfile's default command as a single server with TLS. It returns
// the directory that cluster init wrote.
func startImage(t *testing.T) (h host, dir string) {
	var args []string
	if err := json.Unmarshal([]byte(find(t, "Dockerfile", `(?m)^CMD (.*)`)), &args); err != nil {
		t.Fatal(err)
	}
	h, dir = newHost(), t.TempDir()+"/c"
	run(t, "holdfast", "cluster", "init", "--dir", dir, "n1="+string(h))
	h.start(t, args, "/etc/holdfast", dir+"/n1", "/data", t.TempDir())
	h.await(t, 7435, "/readyz")
	retry(t, slices.Concat([]string{"run", "job", "--once-for", "monday", "--conflict-exit-code", "0"}, h.flags(dir+"/client"), []string{"--", "true"})...)
	return h, dir
}

// flags connects a command to h with the certificate in dir.
func (h host) flags(dir string) []string {
	return []string{"--server", string(h), "--ca", dir + "/ca.pem", "--cert", dir + "/cert.pem", "--key", dir + "/key.pem"}
}

func TestDockerfile(t *testing.T) {
	if out := run(t, "dockerfile-utils", "lint", "Dockerfile"); out != "" {
		t.Error(out)
	}
	if image, want := find(t, "Dockerfile", `golang:(\S+)`), find(t, "../go.mod", `(?m)^go (\d+\.\d+)`); image != want {
		t.Errorf("the image has Go %s, and go.mod needs %s", image, want)
	}
	startImage(t)
}

func TestCompose(t *testing.T) {
	var config struct {
		Services map[string]struct {
			Command     []string
			Environment map[string]string
			Volumes     []struct{ Source, Target string }
		}
	}
	dir := t.TempDir()
	text := run(t, "docker-compose", "-f", "compose.yaml", "--project-directory", dir, "--profile", "tools", "config", "--format", "json")
	if err := json.Unmarshal([]byte(text), &config); err != nil {
		t.Fatal(err)
	}
	cli := config.Services["cli"]
	hosts := map[string]host{"n1": newHost(), "n2": newHost(), "n3": newHost()}
	oldnew := []string{cli.Volumes[0].Target, cli.Volumes[0].Source}
	for name, h := range hosts {
		oldnew = append(oldnew, "="+name, "="+string(h), name+":", string(h)+":")
	}
	local := strings.NewReplacer(oldnew...)
	run(t, "sh", "-ec", `cd "$0"; `+local.Replace(find(t, "compose.yaml", `(holdfast cluster init .*)`)), dir)
	for name, h := range hosts {
		s := config.Services[name]
		h.start(t, s.Command, s.Volumes[0].Target, s.Volumes[0].Source)
	}
	for _, h := range hosts {
		h.await(t, 7435, "/readyz")
	}
	for name, value := range cli.Environment {
		t.Setenv(name, local.Replace(value))
	}
	retry(t, cli.Command...)
	retry(t, "run", "job", "--", "true")
	retry(t, "backup", dir+"/backup") // needs operator rights
}
