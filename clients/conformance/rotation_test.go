//go:build integration && linux

package conformance

import (
	"crypto/tls"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"holdfast/engine/cluster"
	"holdfast/internal/base/tlsfiles"
	"holdfast/internal/harness/localcluster"
	"holdfast/internal/harness/port"
	"holdfast/internal/harness/proc"
	"holdfast/internal/testkit/lockertest"
	"holdfast/internal/testkit/testutil"
)

// A rotation is a cluster from "cluster init", whose subdirectories are copied to their hosts.
type rotation struct {
	*stage
	source, hosts string
	nodes         []*localcluster.Node
	anchors       []*request // one lock of each client, held throughout
	cycles        int
}

func startRotation(t *testing.T, clients []string) *rotation {
	dir := testutil.MemoryDir(t)
	r := &rotation{stage: newStage(t, language{}), source: dir + "/source", hosts: dir + "/hosts"}
	r.ctx = t.Context()
	var members []string
	for _, name := range []string{"n1", "n2", "n3"} {
		n := &localcluster.Node{Name: name, Client: port.For(t)}
		n.Args = []string{*holdfastProgram, "serve", "--config", filepath.Join(r.hosts, name, "holdfast.yaml"), "--election-timeout", "5s"} // outlasts a stall
		members, r.nodes = append(members, name+"="+n.Client+strings.TrimPrefix(port.For(t), "127.0.0.1")), append(r.nodes, n)
	}
	r.cluster = localcluster.FromNodes(localcluster.Config{}, r.nodes...)
	t.Cleanup(r.cluster.Close)
	r.operate(append([]string{"cluster", "init", "--dir", r.source}, members...)...)
	for _, name := range clients {
		r.operate("cluster", "cert", "client", name, "--dir", r.source)
	}
	r.copyToHosts()
	for _, n := range r.nodes {
		check(t, n.Program.Start())
	}
	operator := must(tlsfiles.Open(r.files("operator"), tlsfiles.Options{Role: tlsfiles.Client}))(t)
	r.rival = must(cluster.Dial(r.ctx, r.cluster.Endpoints(), &cluster.Options{OpenTimeout: patience, TLSNow: func() *tls.Config {
		c := operator.Client()
		c.Certificates = []tls.Certificate{*must(c.GetClientCertificate(nil))(t)}
		return c
	}}))(t)
	t.Cleanup(func() { _ = lockertest.Close(r.rival) })
	return r
}

func (r *rotation) files(name string) tlsfiles.Files {
	dir := filepath.Join(r.hosts, name)
	return tlsfiles.Files{CA: dir + "/ca.pem", Cert: dir + "/cert.pem", Key: dir + "/key.pem"}
}

func (r *rotation) env(name string) []string {
	f := r.files(name)
	return []string{"HOLDFAST_SERVER=" + r.cluster.Endpoints(), "HOLDFAST_CA=" + f.CA, "HOLDFAST_CERT=" + f.Cert, "HOLDFAST_KEY=" + f.Key}
}

func (r *rotation) operate(args ...string) []byte {
	r.Helper()
	var stderr proc.Buffer
	cmd := exec.CommandContext(r.ctx, *holdfastProgram, args...)
	cmd.Env, cmd.Stderr = append(proc.Environ(), r.env("operator")...), &stderr
	out, err := cmd.Output()
	if err != nil {
		r.Fatalf("holdfast %q: %v\n%s%s", args, err, out, stderr.String())
	}
	return out
}

// copyToHosts overwrites the files in place, as scp does.
func (r *rotation) copyToHosts() {
	check(r, os.MkdirAll(r.hosts, 0o700))
	check(r, (&proc.Program{Args: []string{"cp", "-r", r.source + "/.", r.hosts}}).Run())
}

// work has all clients contend for one lock, for at least the given time.
func (r *rotation) work(d time.Duration) {
	r.Helper()
	for end := time.Now().Add(d); time.Now().Before(end); r.cycles++ {
		first := r.anchors[0].begin(command{}).granted()
		var waiting []*request
		for _, anchor := range r.anchors[1:] {
			waiting = append(waiting, anchor.queue(command{}))
		}
		first.release()
		for _, w := range waiting {
			w.granted().release()
		}
	}
}

type rotationStatus struct {
	Term    string
	Clients []struct {
		Identity, Issuer string
		Connected        bool
	} `json:"client_certificates"`
}

func (r *rotation) status() (s rotationStatus) {
	check(r, json.Unmarshal(r.operate("cluster", "status", "--clients", "-o", "json"), &s))
	return s
}

// outdated lists the clients of the first authority.
func (r *rotation) outdated() (names []string) {
	for _, c := range r.status().Clients {
		if c.Issuer == "CN=Holdfast client CA" {
			names = append(names, fmt.Sprint(c.Identity, " connected=", c.Connected))
		}
	}
	return names
}

// await works for the time that the manual states, and longer only on a machine that stalls.
func (r *rotation) await(what string, stated time.Duration, done func() bool) {
	r.Helper()
	began := time.Now()
	for r.work(time.Second); !done(); r.work(time.Second) {
		if time.Since(began) > stated+patience {
			r.Fatalf("timed out waiting for %s; still listed: %q", what, r.outdated())
		}
	}
	r.Logf("%s after %v; the manual states %v", what, time.Since(began).Round(100*time.Millisecond), stated)
	r.work(stated - time.Since(began))
}

// keepUsing keeps a connection to each member in use, with a certificate that is never
// reloaded. The result counts the members that still answer.
func (r *rotation) keepUsing(name string) (answering func() int) {
	config := must(tlsfiles.Open(r.files(name), tlsfiles.Options{Role: tlsfiles.Client}))(r).Client()
	client := &http.Client{Transport: &http.Transport{TLSClientConfig: config, ForceAttemptHTTP2: true}, Timeout: patience}
	r.Cleanup(client.CloseIdleConnections)
	return func() (count int) {
		for _, n := range r.nodes {
			if res, err := client.Get("https://" + n.Client + "/healthz"); err == nil {
				_ = res.Body.Close()
				count++
			}
		}
		return count
	}
}

// The steps of "Replace the authorities" in docs/operate/certificates.md. Their exact times are
// checked in virtual time, in package server.
func TestAuthoritiesAreReplacedUnderLoad(t *testing.T) {
	all := slices.Clone(languages)
	for _, l := range releasedLanguages(t) {
		l.name = "released-" + l.name
		all = append(all, l)
	}
	var names []string
	for _, l := range all {
		if l.prepare != nil {
			check(t, l.prepare())
		}
		names = append(names, l.name)
	}
	r := startRotation(t, names)
	for _, l := range all {
		r.language = l
		r.anchors = append(r.anchors, r.startWith(15*time.Second, nil, r.env(l.name)...).anchor())
	}
	answering := r.keepUsing("client")
	r.until("all members to answer", func() bool { return answering() == len(r.nodes) })
	r.work(15 * time.Second) // until the Go clients have their standby connections
	term := r.status().Term

	r.operate("cluster", "cert", "rotate-ca", "--dir", r.source)
	r.copyToHosts()
	r.await("the check passed", 15*time.Second, func() bool { return len(r.outdated()) == 0 })
	if n := answering(); n != len(r.nodes) {
		t.Errorf("before the last step, %d members accept the old certificate", n)
	}

	r.operate("cluster", "cert", "rotate-ca", "--finish", "--dir", r.source)
	r.copyToHosts()
	r.await("the old connections were closed", 20*time.Second, func() bool { return answering() == 0 })
	r.await("no old certificate was listed", 0, func() bool { return len(r.outdated()) == 0 })
	r.work(15 * time.Second) // a whole TTL

	for _, anchor := range r.anchors {
		anchor.valid()
		anchor.release()
	}
	if now := r.status().Term; now != term {
		t.Errorf("the term went from %s to %s", term, now)
	}
	for _, n := range r.nodes {
		if strings.Contains(n.Output(), "peer-ca.pem connections=") {
			t.Errorf("%s had not replaced its peer connections:\n%s", n.Name, n.Output())
		}
	}
	t.Logf("%d clients had %d grants in term %s", len(all), r.cycles*len(all), term)
}
