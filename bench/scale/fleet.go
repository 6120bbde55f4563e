package main

import (
	"context"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"holdfast/bench/internal/testbed"
	"holdfast/internal/harness/localcluster"
)

type node = localcluster.Node

// newFleet prepares three nodes and starts none.
func newFleet(s settings, dir string) (*testbed.Cluster, error) {
	flags := []string{"--max-sessions", strconv.Itoa(s.sessions + 100), "--log-format", "json"}
	if s.pprof {
		flags = append(flags, "--pprof")
	}
	c, err := localcluster.New(localcluster.Config{
		Size: 3, Dir: dir, Command: []string{s.binary, "serve"}, Flags: flags,
		LogFiles: true, Timeout: 10 * time.Minute, StatusTimeout: time.Minute,
	})
	return &testbed.Cluster{Cluster: c}, err
}

// await polls until ok, and returns the time since began.
func (t *trial) await(ctx context.Context, began time.Time, what string, ok func() bool) (time.Duration, error) {
	err := t.fleet.Await(ctx, what, func(context.Context) bool { return ok() })
	return time.Since(began), err
}

// snapshotBytes is the size of the newest snapshot in a node's directory.
func snapshotBytes(n *node) (size int64) {
	_ = filepath.WalkDir(n.Dir, func(path string, d os.DirEntry, err error) error {
		if err == nil && strings.HasSuffix(path, ".snap") {
			if info, err := d.Info(); err == nil {
				size = info.Size() // names sort by index: the last one stands
			}
		}
		return nil
	})
	return size
}
