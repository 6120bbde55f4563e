//go:build linux

package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"time"

	"holdfast/internal/base/tlsfiles"
	"holdfast/internal/harness/localcluster"
)

// clusterState is the part of a run that describes its cluster.
type clusterState struct {
	cluster *localcluster.Cluster
	tls     *tlsfiles.Set
	watcher *watcher
	moves   int // of servers to new addresses
}

func (r *run) startCluster(ctx context.Context) (err error) {
	if err := r.newServers(); err != nil {
		return err
	}
	if err := r.mount(); err != nil {
		return err
	}
	if err := r.cluster.Start(ctx, r.cluster.Nodes...); err != nil {
		return err
	}
	for _, s := range r.net.sites[r.settings.servers:] {
		if err := r.cluster.CA.Issue(s.name, s.name, s.ip, 24*time.Hour); err != nil {
			return err
		}
	}
	r.watcher, err = r.newWatcher(ctx)
	return err
}

// superviseServers objects to servers that have exited without a fault. The caller holds the mutex.
func (r *run) superviseServers(j *judge) {
	for _, v := range r.servers {
		if !v.Running() && !v.claimed.Load() {
			j.object("processes", "server %s exited unexpectedly: %s", v.name, v.Tail())
			if err := v.Start(); err != nil {
				j.object("processes", "%v", err)
			}
		}
	}
}

// collect compares the servers' states, and adds the watcher's events.
func (r *run) collect(ctx context.Context, e *evidence) (logs string, err error) {
	if err := r.sameStates(ctx); err != nil {
		r.judge.object("equal states", "%v", err)
	}
	if e.events, err = r.watcher.end(ctx); err != nil {
		r.judge.object("grants", "the watcher: %v", err)
	}
	var output []string
	for _, v := range r.servers {
		output = append(output, v.Output())
	}
	return countTelltales(clusterTelltales, output), r.keepEvents(e.events)
}

func (r *run) closeCluster() {
	if r.watcher != nil {
		r.watcher.stop()
		<-r.watcher.done
	}
	if r.cluster != nil {
		r.cluster.Close()
	}
}

// keepEvents writes what the watcher was told, for a look at a run that is kept.
func (r *run) keepEvents(events []grantEvent) error {
	var text bytes.Buffer
	for _, ev := range events {
		fmt.Fprintf(&text, "%+v\n", ev)
	}
	return os.WriteFile(filepath.Join(r.dir, "events.txt"), text.Bytes(), 0o644)
}

// sameStates asks the servers for the hashes of their states.
func (r *run) sameStates(ctx context.Context) error {
	cert, key := r.cluster.CA.Files(hubCert)
	argv := inNamespace(r.net.hub, r.binary, "cluster", "status", "--hash", "-o", "json", "--server", r.cluster.Endpoints(),
		"--ca", r.cluster.CA.CertFile(), "--cert", cert, "--key", key)
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, argv[0], argv[1:]...)
	out, err := cmd.Output()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		return fmt.Errorf("%w: %s", err, exit.Stderr)
	}
	if err != nil {
		return err
	}
	var seen struct {
		HashesEqual *bool `json:"hashes_equal"`
		Members     []struct {
			Hash string `json:"state_hash"`
		} `json:"members"`
	}
	if err := json.Unmarshal(out, &seen); err != nil {
		return err
	}
	hashes := 0
	for _, m := range seen.Members {
		if m.Hash != "" {
			hashes++
		}
	}
	if seen.HashesEqual == nil || !*seen.HashesEqual || hashes != len(r.servers) {
		return fmt.Errorf("%d servers, %d hashes: %s", len(r.servers), hashes, out)
	}
	return nil
}
