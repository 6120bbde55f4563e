package etcdtest

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"holdfast/internal/port"
	"holdfast/internal/testserver/process"
)

// A Cluster is three members that know each other.
type Cluster struct {
	program string
	dir     string
	members []*member
	free    func() // gives the ports back
}

// member is one process, and how to start it again.
type member struct {
	addr, peer string // host and port, for clients and for members
	process.Process
}

// program has the go command build etcd, and returns where it is.
var program = sync.OnceValues(func() (string, error) {
	mod, err := exec.Command("go", "env", "GOMOD").Output()
	if err != nil {
		return "", fmt.Errorf("etcdtest: go env GOMOD: %w", err)
	}
	tools := filepath.Join(filepath.Dir(strings.TrimSpace(string(mod))), "internal", "tools")
	build := exec.Command("go", "-C", tools, "tool", "-n", "go.etcd.io/etcd/server/v3")
	var errs bytes.Buffer
	build.Stderr = &errs
	path, err := build.Output()
	if err != nil {
		return "", fmt.Errorf("etcdtest: %v: %w\n%s", build, err, errs.String())
	}
	return strings.TrimSpace(string(path)), nil
})

// Start starts a cluster with its data below dir, and waits until it answers.
// The caller stops it.
func Start(dir string) (*Cluster, error) {
	path, err := program()
	if err != nil {
		return nil, err
	}
	c := &Cluster{program: path, dir: filepath.Join(dir, "etcd")}
	if err := c.start(); err != nil {
		c.Stop()
		return nil, err
	}
	return c, nil
}

func (c *Cluster) start() error {
	const size = 3
	ports, free, err := port.Reserve(2 * size)
	if err != nil {
		return err
	}
	c.free = free
	var all []string
	for i := range size {
		m := &member{addr: ports[2*i], peer: ports[2*i+1]}
		c.members = append(c.members, m)
		all = append(all, fmt.Sprintf("m%d=http://%s", i, m.peer))
	}
	for i, m := range c.members {
		client, peer := "http://"+m.addr, "http://"+m.peer
		m.Args = []string{
			c.program, "--name", fmt.Sprint("m", i), "--data-dir", filepath.Join(c.dir, fmt.Sprint("m", i)),
			"--listen-client-urls", client, "--advertise-client-urls", client,
			"--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer,
			"--initial-cluster", strings.Join(all, ","), "--unsafe-no-fsync", "--log-level", "warn",
		}
		if err := m.Start(); err != nil {
			return err
		}
	}
	return c.ready()
}

// Endpoints are the addresses of all members, host and port.
func (c *Cluster) Endpoints() []string {
	var all []string
	for _, m := range c.members {
		all = append(all, m.addr)
	}
	return all
}

// Kill kills a member, as a crash would, and returns when it is dead.
func (c *Cluster) Kill(i int) { _ = c.members[i].Stop() }

// KillAll kills all members.
func (c *Cluster) KillAll() {
	for i := range c.members {
		c.Kill(i)
	}
}

// Rewind sets all members back to the data that they had before between was
// called, as a restore from copies of their directories does: the cluster keeps
// its ID, and forgets what happened since.
func (c *Cluster) Rewind(t testing.TB, between func()) {
	t.Helper()
	saved := c.dir + ".saved"
	c.KillAll()
	// Most of a log's file is still empty: a sparse copy leaves that out.
	if out, err := exec.Command("cp", "-r", "--sparse=always", c.dir, saved).CombinedOutput(); err != nil {
		t.Fatalf("etcdtest: copy the data: %v\n%s", err, out)
	}
	c.Restart(t)
	between()
	c.KillAll()
	if err := errors.Join(os.RemoveAll(c.dir), os.Rename(saved, c.dir)); err != nil {
		t.Fatal(err)
	}
	c.Restart(t)
}

// Restart starts the members that are dead, and returns when all are ready.
func (c *Cluster) Restart(t testing.TB) {
	t.Helper()
	for _, m := range c.members {
		if m.Running() {
			continue
		}
		if err := m.Start(); err != nil {
			t.Fatal(err)
		}
	}
	if err := c.ready(); err != nil {
		t.Fatal(err)
	}
}

// Stop kills all members.
func (c *Cluster) Stop() {
	c.KillAll()
	if c.free != nil {
		c.free()
	}
}

// Leader is the number of the member that leads.
func (c *Cluster) Leader(t testing.TB) int {
	t.Helper()
	leader := -1
	running := max(0, slices.IndexFunc(c.members, (*member).Running))
	err := c.members[running].Await("a leader", func() bool {
		for i, m := range c.members {
			var s struct {
				Header struct {
					Member string `json:"member_id"`
				}
				Leader string
			}
			if ask(m, "/v3/maintenance/status", "{}", &s) && s.Leader == s.Header.Member {
				leader = i
				return true
			}
		}
		return false
	})
	if err != nil {
		t.Fatal(err)
	}
	return leader
}

// ready waits until every member can answer for the cluster.
func (c *Cluster) ready() error {
	for _, m := range c.members {
		if err := m.Await("a read", func() bool { return ask(m, "/v3/kv/range", `{"key":"AA=="}`, new(any)) }); err != nil {
			return err
		}
	}
	return nil
}

// ask makes a call to one member in JSON, and reports whether it answered.
func ask(m *member, path, question string, answer any) bool {
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://"+m.addr+path, strings.NewReader(question))
	if err != nil {
		return false
	}
	line := &http.Transport{DisableKeepAlives: true}
	r, err := (&http.Client{Transport: line}).Do(request)
	if err != nil {
		return false
	}
	defer r.Body.Close()
	return r.StatusCode == http.StatusOK && json.NewDecoder(r.Body).Decode(answer) == nil
}
