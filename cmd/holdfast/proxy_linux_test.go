//go:build integration

package main

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"holdfast/internal/harness/port"
	"holdfast/internal/harness/proc"
)

// startNginx runs nginx with one location, and backend as the upstream "locks".
func startNginx(t *testing.T, backend, location string) string {
	t.Helper()
	dir, addr, protocol := t.TempDir(), port.For(t), ""
	if strings.Contains(location, "grpc_pass") {
		protocol = "http2"
	}
	config := fmt.Appendf(nil, `daemon off; master_process off; pid pid; error_log stderr; events {}
http {
	access_log off; client_body_temp_path b; proxy_temp_path p; fastcgi_temp_path f; uwsgi_temp_path u; scgi_temp_path s;
	upstream locks { server %s; }
	server { listen %s %s; location / { %s; } }
}`, backend, addr, protocol, location)
	if err := os.WriteFile(filepath.Join(dir, "conf"), config, 0o600); err != nil {
		t.Fatal(err)
	}
	path, err := proc.Find("nginx", "nginx")
	if err != nil {
		t.Fatal(err)
	}
	nginx := &proc.Program{Args: []string{path, "-p", dir, "-e", "stderr", "-c", "conf"}}
	if err := nginx.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = nginx.Stop() })
	if err := nginx.Await("its port", func() bool {
		c, err := net.Dial("tcp", addr)
		return err == nil && c.Close() == nil
	}); err != nil {
		t.Fatal(err)
	}
	return addr
}

func TestNginxClientsAreNotLocalOperators(t *testing.T) {
	s := dev(t, "--allowed-hosts", "locks")
	for _, location := range []string{
		"proxy_pass http://" + s.addr + "; proxy_http_version 1.0",
		"proxy_pass http://" + s.addr + "; proxy_http_version 1.1; proxy_set_header X-Forwarded-For $remote_addr",
		"proxy_pass http://locks; proxy_http_version 1.1",
	} {
		res, err := http.Post("http://"+startNginx(t, s.addr, location)+"/holdfast.v1.LockService/RevokeGrant", "application/json", strings.NewReader(`{"lock":"a","grant":1,"now":true}`))
		if err != nil {
			t.Fatal(err)
		}
		body, _ := io.ReadAll(res.Body)
		res.Body.Close()
		if res.StatusCode != http.StatusForbidden || !strings.Contains(string(body), "through a proxy") {
			t.Errorf("%s: %s %s", location, res.Status, body)
		}
	}
	backup := filepath.Join(t.TempDir(), "backup")
	for _, location := range []string{"grpc_pass " + s.addr + "; grpc_set_header X-Real-IP $remote_addr", "grpc_pass locks"} {
		proxy := startNginx(t, s.addr, location)
		run(t, 0, nil, "run", "a", "--server", proxy, "--", "true")
		p := start(t, nil, "backup", backup, "--server", proxy)
		if p.wait() == 0 {
			t.Fatalf("%s: the backup succeeded", location)
		}
		p.says("through a proxy", "--operator-token-file")
	}
	run(t, 0, s.on(), "backup", backup)
}

func TestRefusedHostNamesTheSetting(t *testing.T) {
	proxy := &service{addr: startNginx(t, dev(t).addr, "grpc_pass locks")}
	running := map[string]*program{}
	for _, command := range []string{"lock list", "lock watch a", "run a -- true", "cluster status", "session end 7"} {
		running[command] = start(t, proxy.on(), strings.Fields(command)...)
	}
	for command, p := range running {
		code := p.wait()
		p.says(`host "locks" is not allowed`, "--allowed-hosts")
		if text := p.stderr.String(); code == 0 || strings.Contains(text, "no lock service") || strings.Contains(text, "credential") {
			t.Errorf("%s: exit code %d: %s", command, code, text)
		}
	}
}
