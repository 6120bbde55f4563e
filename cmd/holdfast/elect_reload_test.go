//go:build integration

package main

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"holdfast/internal/harness/port"
	"holdfast/internal/harness/proc"
)

func TestNginxReloadsWithinItsTerm(t *testing.T) {
	t.Parallel()
	s, dir, addr := dev(t), t.TempDir(), port.For(t)
	nginx, err := proc.Find("nginx", "nginx")
	noError(t, err)
	configure := func(answer string) {
		noError(t, os.WriteFile(filepath.Join(dir, "conf"), fmt.Appendf(nil, `daemon off; pid pid; error_log stderr; events {}
http {
	access_log off; client_body_temp_path b; proxy_temp_path p; fastcgi_temp_path f; uwsgi_temp_path u; scgi_temp_path s;
	keepalive_timeout 0;
	server { listen %s; return 200 %s; }
}`, addr, answer), 0o600))
	}
	answers := func(want string) {
		eventually(t, "the answer "+want, func() bool {
			res, err := http.Get("http://" + addr)
			if err != nil {
				return false
			}
			defer res.Body.Close()
			body, _ := io.ReadAll(res.Body)
			return string(body) == want
		})
	}
	candidate := func() *program {
		return start(t, s.on(), "elect", "web", "--ttl", "10m", "--forward-sighup", "--", nginx, "-p", dir, "-e", "stderr", "-c", "conf")
	}
	show := func() string { return run(t, 0, s.on(), "elect", "web", "--show").stdout.String() }

	configure("first")
	primary := candidate()
	answers("first")
	term, master := show(), pidFrom(t, filepath.Join(dir, "pid"))
	standby := candidate()
	eventually(t, "a standby", func() bool {
		l, _ := s.lock(t, "web")
		return l.Waiters == 1
	})
	for _, answer := range []string{"second", "third"} {
		configure(answer)
		standby.signal(syscall.SIGHUP)
		primary.signal(syscall.SIGHUP)
		answers(answer)
	}
	if now := show(); now != term || !alive(master) || standby.ended() || strings.Contains(primary.stderr.String(), "forwarded") {
		t.Fatalf("the term was %q and is %q; the primary said %q, and the standby %q", term, now, primary.stderr, standby.stderr)
	}

	configure("fourth")
	primary.signal(syscall.SIGTERM)
	primary.expect(0)
	answers("fourth") // of the standby
	standby.signal(syscall.SIGTERM)
	standby.expect(0)
}

// The child has no handler, so a signal to the whole group would end it.
func TestForwardedSIGHUPReachesOnlyTheCommandEvenUnderNohup(t *testing.T) {
	t.Parallel()
	const script = `sleep 1000 & child=$!
		trap 'kill $child; wait $child; echo "child: $?"' HUP
		echo ready
		while :; do sleep 0.05; done`
	p := newProgram(t, dev(t).on(), "elect", "office", "--forward-sighup", "--", "sh", "-c", script)
	p.cmd.Path, p.cmd.Args = "/bin/sh", append([]string{"sh", "-c", `trap '' HUP; exec "$@"`, "sh"}, p.cmd.Args...)
	p.start()
	eventually(t, "the command", func() bool { return p.stdout.String() == "ready\n" })
	eventually(t, "its two children", func() bool { return len(groupOf(t, p.PID(), "sleep")) == 2 })
	p.signal(syscall.SIGHUP)
	eventually(t, "the reload", func() bool { return strings.Count(p.stdout.String(), "\n") == 2 })
	p.signal(syscall.SIGTERM)
	p.expect(0).prints("child: 143")
}

func TestSIGHUPEndsACandidateWithoutTheFlag(t *testing.T) {
	t.Parallel()
	s := dev(t)
	primary := start(t, s.on(), "elect", "office", "--", "sleep", "1000").runs("sleep")
	standby := start(t, s.on(), "elect", "office", "--", "sleep", "1000")
	eventually(t, "a standby", func() bool {
		l, _ := s.lock(t, "office")
		return l.Waiters == 1
	})
	for _, p := range []*program{standby, primary} {
		p.signal(syscall.SIGHUP)
		p.expect(0)
	}
	primary.says("SIGHUP: forwarded")
}
