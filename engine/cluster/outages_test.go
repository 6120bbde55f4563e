//go:build integration

package cluster

import (
	"fmt"
	"strings"
	"sync"
	"testing"

	"holdfast/driver/drivertest"
	"holdfast/internal/harness/port"
)

// fragile is a cluster of three processes, which may be killed.
type fragile struct {
	world
	members []*process
}

func newFragile(t *testing.T) fragile {
	var f fragile
	var all []string
	for i := range 3 {
		all = append(all, fmt.Sprintf("n%d=%s", i, port.For(t)))
	}
	for i := range all {
		p := &process{t: t, dir: memoryDir(t), addr: port.For(t)}
		p.env = []string{fmt.Sprint(envName, "=n", i), envFounders + "=" + strings.Join(all, ",")}
		f.members = append(f.members, p)
		t.Cleanup(p.kill)
	}
	f.StartAll(t)
	var addrs []string
	for _, p := range f.members {
		addrs = append(addrs, p.addr)
	}
	f.world = newWorld(t, strings.Join(addrs, ","))
	return f
}

func (f fragile) StopAll(testing.TB) {
	for _, p := range f.members {
		p.kill()
	}
}

// StartAll starts the dead ones together: a member serves when most are there.
func (f fragile) StartAll(t testing.TB) {
	t.Helper()
	var all sync.WaitGroup
	for _, p := range f.members {
		if p.dead() {
			all.Go(p.start)
		}
	}
	all.Wait()
	for _, p := range f.members {
		if p.dead() { // and has said why
			t.FailNow()
		}
	}
}

func (f fragile) StopOne(t testing.TB) {
	t.Helper()
	c, err := f.op.ClusterStatus(t.Context(), ClusterStatusOptions{})
	if err != nil {
		t.Fatal(err)
	}
	for _, m := range c.Members {
		for _, p := range f.members {
			if m.ID == c.LeaderID && m.ClientAddr == p.addr {
				p.kill()
				return
			}
		}
	}
	t.Fatalf("nobody leads: %+v", c)
}

func TestOutages(t *testing.T) {
	t.Parallel()
	drivertest.Outages(t, timing, claims, newFragile(t))
}
