//go:build integration

package main

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"holdfast/cmd/internal/cli/exit"
	"holdfast/internal/base/platform/proctable"
	"holdfast/internal/testkit/testutil"
	"holdfast/internal/testkit/virtual"
)

// A cronScript succeeds under flock. It runs in an empty directory, which is also its home.
type cronScript struct {
	script string
	// done must succeed as soon as run has exited. flock does not wait for background work.
	done string
}

// sshSetUp starts an sshd on loopback, which serves as both "jump" and "target".
const sshSetUp = `
ssh-keygen -q -t ed25519 -N '' -f key
cat >sshd_config <<END
HostKey $PWD/key
AuthorizedKeysFile $PWD/key.pub
PidFile $PWD/sshd.pid
ListenAddress 127.0.0.1:$PORT
StrictModes no
END
cat >ssh_config <<END
HostName 127.0.0.1
Port $PORT
IdentityFile $PWD/key
IdentitiesOnly yes
UserKnownHostsFile /dev/null
StrictHostKeyChecking no
BatchMode yes
LogLevel error
ConnectionAttempts 30
Host target
	ControlMaster auto
	ControlPath control
	ControlPersist 300
END
[ "$(id -u)" != 0 ] || mkdir -p /run/sshd
/usr/sbin/sshd -f "$PWD/sshd_config" -E "$PWD/sshd.log" </dev/null >/dev/null 2>&1
`

const pool = `
import multiprocessing as mp, pathlib, time
def work(n):
    time.sleep(0.1)
    return n
if __name__ == "__main__":
    with mp.get_context("forkserver").Pool(2) as pool:
        pathlib.Path("done").write_text(str(sum(pool.map(work, range(4)))))
`

var cronScripts = map[string]cronScript{
	"git's credential cache": {
		`printf 'url=https://example.invalid\nusername=u\npassword=p\n\n' | git credential-cache --socket "$PWD/git/s" store`,
		`printf 'url=https://example.invalid\n\n' | git credential-cache --socket "$PWD/git/s" get | grep -q password=p`,
	},
	"ssh -J with ControlPersist": {
		sshSetUp + `ssh -F ssh_config -J jump target true`,
		`sleep 0.3; ssh -F ssh_config -o ProxyCommand=false target true`, // only the master can connect
	},
	"work through an SSH master": {
		sshSetUp + `ssh -F ssh_config -J jump target true
(answer=$(ssh -F ssh_config target 'sleep 1; echo 1'); sleep 1; echo "$answer" >done) &
sleep 0.5`,
		`test -s done`,
	},
	"a killed watchdog": {
		`(sleep 300 & echo $! >pid; wait; kill $$) & until [ -s pid ]; do sleep 0.02; done; kill $!`,
		`! kill -0 "$(cat pid)"`,
	},
	// The logger waits for the end of its input, which the sleep holds open.
	"a killed watchdog of a script that logs": {
		`exec > >(cat >log) 2>&1; echo logged
(sleep 300 & echo $! >pid; wait; kill $$) & until [ -s pid ]; do sleep 0.02; done; kill $!`,
		`grep -q logged log && ! kill -0 "$(cat pid)"`,
	},
	"gpg": {
		`gpg --batch --passphrase '' --quick-gen-key t@example.invalid ed25519 2>log; echo text | gpg --quiet --sign >text.gpg`,
		`gpg-connect-agent --no-autostart 'getinfo pid' /bye | grep -q '^D '`,
	},
	"ssh-agent": {`ssh-agent -s -a agent >agent.sh`, `. ./agent.sh; kill -0 "$SSH_AGENT_PID"`},
	"git gc": {
		`git init -q repo; cd repo; git config user.name t; git config user.email t@example.invalid
for n in 1 2; do head -c 3000000 /dev/urandom >data; git add data; git commit -q -m $n; git repack -q; done
git -c gc.autoPackLimit=1 gc --auto --quiet`,
		`git -C repo log --oneline`,
	},
	"a heartbeat that is killed":       {`while :; do touch beat; sleep 300; done & sleep 0.3; kill $!`, `true`},
	"a heartbeat that watches its PID": {`while kill -0 $$ 2>/dev/null; do sleep 0.1; done && touch done & sleep 0.2`, `test -e done`},
	"a process pool":                   {"cat >pool.py <<END" + pool + "END\npython3 pool.py", `test -s done`},
	"work &":                           {`(sleep 2; touch done) &`, `test -e done`},
	"work after a sleep in a pipeline": {`(sleep 1; touch slept) & sleep 2 | (cat; test -e slept && touch done) &`, `test -e done`},
	"work in a script called sleep":    {`printf '#!/bin/sh\n/bin/sleep 1; touch done\n' >sleep; chmod +x sleep; ./sleep &`, `test -e done`},
	"work beside a daemon":             {`setsid -f sleep 300 >/dev/null; (sleep 1; touch done) &`, `test -e done`},
	"work that calls a daemon":         {`(answer=$(setsid -w sleep 1); touch done) & sleep 0.2`, `test -e done`},
	"work that logs to a daemon":       {`exec > >(exec setsid cat >log) 2>&1; (sleep 1; touch done) & sleep 0.2`, `test -e done`},
}

// scriptHome returns a directory with a short name, because sockets are made there. The processes
// that have it as their home are killed at the end of the test.
func scriptHome(t *testing.T) string {
	home := testutil.Must(os.MkdirTemp("", "script"))(t)
	t.Cleanup(func() {
		all, _ := proctable.List()
		for _, p := range all {
			if env, _ := proctable.Environ(p.PID); strings.Contains(strings.Join(env, "\n")+"\n", "HOME="+home+"\n") {
				_ = p.Signal(syscall.SIGKILL)
			}
		}
		// sshd overwrites its environment, and that of ssh-agent may be unreadable.
		_ = inHome(t, home, "sh", "-c", `kill "$(cat sshd.pid)"; . ./agent.sh && kill "$SSH_AGENT_PID"`).Run()
		_ = os.RemoveAll(home)
	})
	return home
}

func homeEnv(t *testing.T, home string) []string {
	_, port, _ := strings.Cut(virtual.Addr(t), ":")
	return []string{"HOME=" + home, "GNUPGHOME=" + home, "PORT=" + port}
}

func inHome(t *testing.T, home string, argv ...string) *exec.Cmd {
	cmd := exec.Command(argv[0], argv[1:]...)
	cmd.Dir = home
	cmd.Env = append([]string{"PATH=" + os.Getenv("PATH"), binaryVariable + "=1"}, homeEnv(t, home)...)
	return cmd
}

// Helpers were ended after the grace, which failed the run, and daemons were named in cron's mail.
func TestHealthyScriptsAreQuietAsUnderFlock(t *testing.T) {
	t.Parallel()
	s := dev(t)
	for name, c := range cronScripts {
		t.Run(name+"/flock", func(t *testing.T) {
			t.Parallel()
			home := scriptHome(t)
			mail := testutil.Must(os.Create(filepath.Join(home, "mail")))(t)
			defer mail.Close()
			cmd := inHome(t, home, "flock", "lock", "bash", "-ec", c.script)
			cmd.Stdout, cmd.Stderr = mail, mail
			if err := cmd.Run(); err != nil || readFile(mail.Name()) != "" {
				t.Errorf("%v: %s", err, readFile(mail.Name()))
			}
		})
		t.Run(name+"/run", func(t *testing.T) {
			t.Parallel()
			home := scriptHome(t)
			mail := testutil.Must(os.Create(filepath.Join(home, "mail")))(t)
			defer mail.Close()
			cmd := inHome(t, home, binary(t), "run", name, "--ttl", "1m", "--grace", "500ms", "--once-for", "k", "--output", "out",
				"--", "bash", "-ec", "echo finished\n"+c.script)
			cmd.Env = append(cmd.Env, s.on()...)
			cmd.Stdout, cmd.Stderr = mail, mail
			if err := cmd.Run(); err != nil || readFile(mail.Name()) != "" || readFile(filepath.Join(home, "out")) != "finished\n" {
				t.Fatalf("%v: %s", err, readFile(mail.Name()))
			}
			if out, err := inHome(t, home, "bash", "-c", c.done).CombinedOutput(); err != nil {
				t.Errorf("%s: %v: %s", c.done, err, out)
			}
		})
	}
}

// endless is background work that never finishes. It writes its ID to $0 once the command has exited.
const endless = `sh -c 'while kill -0 $1 2>/dev/null; do sleep 0.05; done; echo $$ >"$0"; while :; do sleep 1; done' "$0" $$ &`

func TestUnfinishedWorkFailsTheRun(t *testing.T) {
	t.Parallel()
	s := dev(t)
	for name, signal := range map[string]syscall.Signal{"after a minute": 0, "SIGTERM": syscall.SIGTERM, "SIGHUP": syscall.SIGHUP} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			file := filepath.Join(t.TempDir(), "pid")
			p := start(t, s.on(), "run", name, "--ttl", "1m", "--grace", "100ms", "--", "sh", "-c", endless, file)
			work := pidFrom(t, file)
			run(t, exit.Conflict, s.on(), "run", name, "--wait", "1s", "--", "true")
			if text := p.stderr.String(); text != "" || !alive(work) {
				t.Fatalf("the work was not awaited in silence: %q", text)
			}
			if signal != 0 {
				p.signal(signal)
			} else {
				run(t, exit.Conflict, s.on(), "run", name, "--wait", "30s", "--", "true")
			}
			p.expect(exit.Failure).says(strconv.Itoa(work), "were terminated", "setsid -w", "--allow-leftovers")
			gone(t, work)
		})
	}
}

// The command's group kept the terminal, so Ctrl-C ended the work unseen, and the run succeeded.
func TestCtrlCDuringUnfinishedWorkFailsTheRun(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "pid")
	line := []string{binary(t), "run", "job", "--ttl", "1m", "--", "sh", "-c", "env --default-signal=INT " + endless, file}
	s := onTerminal(t, slices.Concat([]string{"env"}, dev(t).on(), line)...)
	work := pidFrom(t, file)
	eventually(t, "run has the terminal", func() bool {
		group, _ := unix.IoctlGetUint32(int(s.pty.Fd()), unix.TIOCGPGRP)
		return int(group) == s.cmd.Process.Pid
	})
	s.keys("\x03")
	s.exits(exit.Failure)
	s.shows("were terminated")
	gone(t, work)
}

func TestDaemonsAreNamedAfterAFailure(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "pid")
	const script = `setsid -f sh -c 'echo $$ >"$0"; exec sleep 1000' "$0" >/dev/null 2>&1; until [ -s "$0" ]; do sleep 0.02; done; exit 3`
	p := start(t, dev(t).on(), "run", "job", "--", "sh", "-c", script, file)
	daemon := pidFrom(t, file)
	killAtEnd(t, daemon)
	p.expect(3).says(fmt.Sprint("still running without the lock: ", daemon))
}
