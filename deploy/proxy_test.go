//go:build integration

package deploy

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"holdfast"
	"holdfast/engine/cluster"
	"holdfast/internal/base/tlsfiles"
	"holdfast/internal/harness/proc"
	"holdfast/internal/testkit/lockertest"
	"holdfast/internal/testkit/testwait"
)

const proxiedTTL = 20 * time.Second

// A proxied cluster is one that its clients reach only through a proxy.
type proxied struct {
	t       *testing.T
	dir     string // the output of "cluster init"
	proxy   host
	members []*proc.Program
	local   *strings.Replacer // of the addresses and paths in the example configurations
}

func startProgram(t *testing.T, args ...string) *proc.Program {
	p := &proc.Program{Args: args}
	if err := p.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(p.Kill)
	return p
}

func startProxied(t *testing.T, advertise func(proxy host, i int) string) *proxied {
	p := &proxied{t: t, dir: t.TempDir() + "/c", proxy: newHost()}
	hosts := []host{newHost(), newHost(), newHost()}
	args := []string{"cluster", "init", "--dir", p.dir, "--san", string(p.proxy), "--metrics-port", "7435"}
	pairs := []string{"0.0.0.0", string(p.proxy), "/etc/nginx/holdfast/server", p.dir + "/n1/server", "/etc/nginx/holdfast", p.dir + "/client"}
	for i, h := range hosts {
		args, pairs = append(args, fmt.Sprintf("n%d=%s", i+1, h)), append(pairs, fmt.Sprint("10.0.0.", i+1), string(h))
	}
	run(t, "holdfast", args...)
	for i := range hosts {
		p.members = append(p.members, startProgram(t, "holdfast", "serve", "--config", fmt.Sprintf("%s/n%d/holdfast.yaml", p.dir, i+1), "--advertise", advertise(p.proxy, i)))
	}
	for _, h := range hosts {
		h.await(t, 7435, "/readyz")
	}
	p.local = strings.NewReplacer(pairs...)
	return p
}

// startProxy runs a proxy with an example configuration, which format embeds.
func (p *proxied) startProxy(program, example, format string, flags ...string) {
	config := filepath.Join(p.t.TempDir(), "config")
	text := fmt.Sprintf(format, p.local.Replace(find(p.t, example, `(?s)(.*)`)))
	path, err := proc.Find(program, program)
	if err == nil {
		err = os.WriteFile(config, []byte(text), 0o600)
	}
	if err != nil {
		p.t.Fatal(err)
	}
	proxy := startProgram(p.t, append(append([]string{path}, flags...), config)...)
	p.t.Cleanup(func() { p.t.Log(proxy.Tail()) })
}

// holdThroughFreezes freezes each member for a whole TTL, under three Go holders and a primary.
func (p *proxied) holdThroughFreezes(servers string) {
	t, files := p.t, tlsfiles.Files{CA: p.dir + "/client/ca.pem", Cert: p.dir + "/client/cert.pem", Key: p.dir + "/client/key.pem"}
	certificates, err := tlsfiles.Open(files, tlsfiles.Options{Role: tlsfiles.Client})
	if err != nil {
		t.Fatal(err)
	}
	var grants []*holdfast.Grant
	for i := range 3 {
		c, err := cluster.Dial(t.Context(), servers, &cluster.Options{TTL: proxiedTTL, OpenTimeout: testwait.Timeout, TLSNow: certificates.Client})
		if err != nil {
			t.Fatal(err)
		}
		defer lockertest.Close(c)
		g, err := c.Locker().Acquire(t.Context(), fmt.Sprint("held/", i))
		if err != nil {
			t.Fatal(err)
		}
		grants = append(grants, g)
	}
	primary := startProgram(t, "holdfast", "elect", "primary", "--ttl", proxiedTTL.String(), "--stop-on-failure", "--server", servers, "--ca", files.CA, "--cert", files.Cert, "--key", files.Key,
		"--", "sh", "-c", `trap 'echo command ended; exit 1' TERM; echo command began; sleep 600 & wait`)
	testwait.Until(t, "the primary's command", func() bool { return strings.Contains(primary.Output(), "command began") })
	for i, m := range p.members {
		if err := m.Signal(syscall.SIGSTOP); err != nil {
			t.Fatal(err)
		}
		select { // a lease that nobody renews ends by then
		case <-time.After(proxiedTTL):
		case <-primary.Process().Done():
		}
		if err := m.Signal(syscall.SIGCONT); err != nil {
			t.Fatal(err)
		}
		for _, g := range grants {
			if err := g.Err(); err != nil {
				t.Fatalf("while n%d was frozen: %v", i+1, err)
			}
		}
		if strings.Contains(primary.Output(), "command ended") || !primary.Running() {
			t.Fatalf("while n%d was frozen, the term ended:\n%s", i+1, primary.Output())
		}
	}
}

// With one upstream for all members, nginx kept sending new streams to the frozen one.
func TestHoldersBehindNginx(t *testing.T) {
	t.Parallel()
	port := func(proxy host, i int) string { return fmt.Sprintf("%s:%d", proxy, 7501+i) }
	p := startProxied(t, port)
	p.startProxy("nginx", "proxy/nginx.conf", `daemon off; master_process off; pid pid; error_log stderr; events {}
http { access_log off; client_body_temp_path b; proxy_temp_path p; fastcgi_temp_path f; uwsgi_temp_path u; scgi_temp_path s;
%s
}`, "-p", t.TempDir(), "-e", "stderr", "-c")
	p.holdThroughFreezes(port(p.proxy, 0) + "," + port(p.proxy, 1) + "," + port(p.proxy, 2))
}

// The members advertise addresses that never answer, as if they were behind a firewall.
func TestHoldersBehindHAProxy(t *testing.T) {
	t.Parallel()
	p := startProxied(t, func(host, int) string {
		silent, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = silent.Close() })
		return silent.Addr().String()
	})
	p.startProxy("haproxy", "proxy/haproxy.cfg", "%s", "-db", "-f")
	p.holdThroughFreezes(string(p.proxy) + ":7433")
}
