package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime/pprof"
	"time"

	"holdfast/bench/internal/systems"
	"holdfast/bench/internal/testbed"
)

// A profiler writes the CPU profiles of one round. It does nothing if dir is "".
type profiler struct {
	dir, name string
	cluster   *testbed.Cluster
	servers   bool // profile them too
	pending   []chan error
}

// start profiles this process and the servers in the background for d. Servers
// take whole seconds.
func (p *profiler) start(ctx context.Context, d time.Duration) {
	if p.dir == "" {
		return
	}
	p.record("client", func() ([]byte, error) {
		var profile bytes.Buffer
		if err := pprof.StartCPUProfile(&profile); err != nil {
			return nil, err
		}
		err := testbed.Wait(ctx, d)
		pprof.StopCPUProfile()
		return profile.Bytes(), err
	})
	if !p.servers {
		return
	}
	leader, err := p.cluster.RecentLeader(ctx)
	for _, n := range p.cluster.Nodes {
		role := "follower-" + n.Name
		if n == leader {
			role = "leader"
		}
		p.record(role, func() ([]byte, error) {
			if err != nil {
				return nil, err
			}
			return systems.Fetch(ctx, p.cluster.Cluster, n, fmt.Sprint("/debug/pprof/profile?seconds=", max(1, int(d.Seconds()))))
		})
	}
}

func (p *profiler) record(role string, collect func() ([]byte, error)) {
	done := make(chan error, 1)
	p.pending = append(p.pending, done)
	go func() {
		profile, err := collect()
		if err == nil {
			err = os.MkdirAll(p.dir, 0o755)
		}
		if err == nil {
			err = os.WriteFile(filepath.Join(p.dir, p.name+"."+role+".pprof"), profile, 0o644)
		}
		done <- err
	}()
}

// wait returns when all profiles are written.
func (p *profiler) wait() (err error) {
	for _, done := range p.pending {
		err = errors.Join(err, <-done)
	}
	return err
}
