//go:build integration

package release

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"holdfast/internal/harness/proc"
	"holdfast/internal/testkit/exampletest"
	"holdfast/internal/testkit/testutil"
	"holdfast/internal/testkit/testwait"
)

// A site is an admin machine and hosts. Each has its own network and its own changes to the file
// system, so the package and its scripts are really installed. testdata/hosts stands in for scp,
// sudo and systemctl; make test-packages tests the unit under systemd.
type site struct {
	t     *testing.T
	dir   string
	admin *proc.Program
	hosts map[int]*proc.Program
}

// boot starts the first process of a machine. All its others end with it.
func (s *site) boot(name string) *proc.Program {
	script := testutil.Must(filepath.Abs("testdata/hosts/boot"))(s.t)
	machine := &proc.Program{
		Args:       []string{"unshare", "--mount", "--net", "--pid", "--fork", "--kill-child", script, filepath.Join(s.dir, name)},
		StopSignal: syscall.SIGKILL,
	}
	testutil.Check(s.t, machine.Start())
	s.t.Cleanup(machine.Kill)
	testutil.Check(s.t, machine.Await("the machine", func() bool { return strings.Contains(machine.Output(), "booted") }))
	return machine
}

// addHost connects the host 10.0.0.n to the admin machine's bridge.
func (s *site) addHost(n int) {
	s.hosts[n] = s.boot(fmt.Sprint("10.0.0.", n))
	sh(s.t, s.dir, `ip link add "host$1" netns "$2" type veth peer name eth0 netns "$3"`, fmt.Sprint(n), fmt.Sprint(s.admin.Process().PID()), fmt.Sprint(s.hosts[n].Process().PID()))
	s.t.Cleanup(func() {
		if s.t.Failed() {
			journal, _ := os.ReadFile(filepath.Join(s.dir, fmt.Sprint("10.0.0.", n), "home/journal"))
			s.t.Logf("host %d:\n%s", n, journal)
		}
	})
	s.onAdmin(fmt.Sprintf("ip link set host%d master lan up", n))
	s.onHost(n, fmt.Sprintf("ip address add 10.0.0.%d/24 dev eth0; ip link set eth0 up", n))
}

// command returns the command line that runs a script in the home directory of a machine.
func (s *site) command(machine *proc.Program, name, script string) []string {
	namespaces := fmt.Sprint("/proc/", machine.Process().PID(), "/ns/")
	return []string{
		"nsenter", "--mount=" + namespaces + "mnt", "--net=" + namespaces + "net", "--pid=" + namespaces + "pid_for_children",
		"env", "-i", "PATH=" + testutil.Must(filepath.Abs("testdata/hosts"))(s.t) + ":/usr/bin:/usr/sbin", "SITE=" + s.dir,
		"bash", "-euo", "pipefail", "-c", `cd "$SITE/` + name + `/home"; ` + script,
	}
}

func (s *site) onAdmin(script string) string {
	s.t.Helper()
	return sh(s.t, s.dir, `"$@"`, s.command(s.admin, "admin", script)...)
}

func (s *site) onHost(n int, script string) {
	s.t.Helper()
	sh(s.t, s.dir, `"$@"`, s.command(s.hosts[n], fmt.Sprint("10.0.0.", n), script)...)
}

// awaitOnAdmin repeats a script, as an operator would, until its output matches.
func (s *site) awaitOnAdmin(script, pattern string) {
	s.t.Helper()
	var output string
	defer func() { s.t.Logf("%s%s", script, output) }()
	testwait.Until(s.t, pattern, func() bool {
		output = s.onAdmin("set +e; exec 2>&1; " + script + "true")
		return regexp.MustCompile(pattern).MatchString(output)
	})
}

// awaitStatus waits until the cluster's status is the page's, with any member as the leader.
func (s *site) awaitStatus(shown exampletest.Transcript) {
	s.t.Helper()
	var output string
	defer func() { s.t.Logf("%s%s", shown.Script, output) }()
	const ids, logAndRelease = `\b[0-9a-f]{12,}\b`, `\d+ +\d+ +v\S+`
	testwait.Until(s.t, "the status that the page shows", func() bool {
		output = s.onAdmin("set +e; exec 2>&1; " + shown.Script + "true")
		return shown.Matches(output, `n\d leads in term \d+`, `leader|voter`, ids, logAndRelease)
	})
}

// followProductionPage runs each block of the page as it is written, with the package in dist.
func followProductionPage(t *testing.T, dist string) {
	if os.Geteuid() != 0 {
		t.Fatal("this test creates namespaces and installs a package in them, which needs root")
	}
	blocks := regexp.MustCompile("(?ms)^```sh\n(.*?)^```$").FindAllStringSubmatch(sh(t, root, "cat docs/operate/production.md"), -1)
	if len(blocks) != 7 {
		t.Fatalf("the page has %d blocks", len(blocks))
	}
	create, start, status, lock, backup, remove, add := blocks[0][1], blocks[1][1], blocks[2][1], blocks[3][1], blocks[4][1], blocks[5][1], blocks[6][1]
	const asOperator = ". holdfast-cluster/operator/env; " // the page's shell stays open
	s := &site{t: t, dir: t.TempDir(), hosts: map[int]*proc.Program{}}
	s.admin = s.boot("admin")
	s.onAdmin("ip link add lan type bridge; ip address add 10.0.0.100/24 dev lan; ip link set lan up; cp '" + dist + "'/*.deb .; dpkg --install *.deb")
	for n := 1; n <= 3; n++ {
		s.addHost(n)
	}

	s.onAdmin(create)
	for n := 1; n <= 3; n++ {
		s.onHost(n, start)
	}
	page := filepath.Join(root, "docs/operate/production.md")
	s.awaitStatus(exampletest.ReadTranscript(t, page, status))
	exampletest.ReadTranscript(t, page, lock).Check(t, s.onAdmin(lock))
	s.onAdmin(backup)
	testwait.Until(t, "a second backup, taken as cron does", func() bool {
		return s.onAdmin("env -i PATH=/usr/bin:/bin $PWD/backup.sh >/dev/null || true; ls backups | wc -l") != "1"
	})

	holder := &proc.Program{Args: s.command(s.admin, "admin", ". holdfast-cluster/client/env; holdfast run held --ttl 5m -- sh -c 'echo holding; until [ -e end ]; do sleep 0.1; done'")}
	testutil.Check(t, holder.Start())
	t.Cleanup(holder.Kill)
	testutil.Check(t, holder.Await("the lock", func() bool { return strings.Contains(holder.Output(), "holding") }))
	s.hosts[3].Kill()
	s.awaitOnAdmin(status, `n[12].* leads in term`)
	s.addHost(4)
	s.onAdmin(asOperator + remove)
	s.onHost(4, start) // unlike systemd, the test's systemctl does not wait for the node
	s.awaitOnAdmin("(: </dev/tcp/10.0.0.4/7434) && echo listening; ", "^listening")
	s.onAdmin(asOperator + add)
	s.awaitOnAdmin(status, `\bn4 .*(leader|voter)`)
	// The other two members would hide an outdated address.
	for _, role := range []string{"operator", "client"} {
		servers := s.onAdmin(". holdfast-cluster/" + role + "/env; echo $HOLDFAST_SERVER")
		if want := "10.0.0.1:7433,10.0.0.2:7433,10.0.0.4:7433"; servers != want {
			t.Errorf("the %s's servers are %s, want %s", role, servers, want)
		}
	}

	// Without the new member, there would be no majority now.
	s.hosts[1].Kill()
	s.awaitOnAdmin(lock, "I hold the lock")
	s.onAdmin("touch end")
	if err := holder.Process().WaitOrKill(testwait.Timeout); err != nil || holder.Process().Wait() != nil {
		t.Errorf("the holder has failed: %v\n%s", err, holder.Output())
	}
	s.followRecovery(lock)
}

// followRecovery loses the majority of n1, n2 and n4, and runs the backup page's block on n2.
func (s *site) followRecovery(lock string) {
	const asOperator = ". holdfast-cluster/operator/env; "
	block := regexp.MustCompile("(?ms)^```sh\n(sudo systemctl stop.*?)^```$").FindStringSubmatch(sh(s.t, root, "cat docs/operate/backup.md"))
	if block == nil {
		s.t.Fatal("the backup page has no block for a recovery")
	}
	s.onAdmin(asOperator + "holdfast value put kept before-the-loss")
	s.onHost(4, "sudo systemctl stop holdfast; sudo rm -r /var/lib/holdfast")
	s.onHost(2, block[1])
	s.onHost(2, `test -z "$(find /var/lib/holdfast /var/lib/holdfast.old ! -user holdfast 2>&1)"`)
	s.awaitOnAdmin(lock, "I hold the lock")
	s.awaitOnAdmin(asOperator+"holdfast value get kept; ", "before-the-loss")

	s.onHost(4, "sudo systemctl start --no-block holdfast")
	s.awaitOnAdmin(asOperator+"holdfast cluster add n4 --peer 10.0.0.4:7434; holdfast cluster status; ", `\bn4 .*(leader|voter) +ready`)
}
