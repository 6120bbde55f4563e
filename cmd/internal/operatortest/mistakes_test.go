//go:build integration

package operatortest

import (
	"net"
	"os"
	"path/filepath"
	"regexp"
	"testing"

	"holdfast/internal/harness/proc"
	"holdfast/internal/testkit/pgtest"
	"holdfast/internal/testkit/testbin"
	"holdfast/internal/testkit/testutil"
	"holdfast/internal/testkit/testwait"
)

func TestMain(m *testing.M) { os.Exit(pgtest.Main(m)) }

// A step changes a site, or checks what it says.
type step = func(*site)

func do(script string) step          { return func(s *site) { s.must(script) } }
func start(names ...string) step     { return func(s *site) { s.start(names...) } }
func stop(names ...string) step      { return func(s *site) { s.stop(names...) } }
func logs(name, pattern string) step { return func(s *site) { s.awaitLog(name, pattern) } }
func edit(name, sed string) step     { return do(`sed -i "` + sed + `" ` + name + "/holdfast.yaml") }
func says(script string, code int, pattern string) step {
	return func(s *site) { s.await(script, code, pattern) }
}

const (
	check  = "holdfast serve --config n1/holdfast.yaml --check"
	clean  = "unset ${!HOLDFAST_*}; "
	askN1  = "holdfast cluster status --server $NET.1:7433"
	status = "holdfast cluster status"
	// nobody runs a copy of the command without root's rights.
	nobody = clean + "setpriv --reuid 65534 --regid 65534 --clear-groups ./holdfast "
	// n1Leads keeps n1 the leader, if a busy machine has caused an election.
	n1Leads = "holdfast cluster transfer n1 --server $NET.2:7433,$NET.3:7433 >/dev/null 2>&1 || true; "
)

var running = (*site).startAll

func checkSays(code int, pattern string) step { return says(clean+check, code, pattern) }

// firewall accepts connections at $NET.9:7433, and never answers.
func firewall(s *site) {
	l := testutil.Must(net.Listen("tcp", s.net+".9:7433"))(s.t)
	s.t.Cleanup(func() { _ = l.Close() })
}

// dataOfNobody leaves the data of a stopped member in the directory old, which is not root's.
func dataOfNobody(s *site) {
	if os.Geteuid() != 0 {
		s.t.Fatal("this test changes users, which needs root")
	}
	s.startAll()
	s.stop("n1", "n2", "n3")
	testutil.Check(s.t, os.Chmod(filepath.Dir(s.dir), 0o755))
	s.must(`chmod 755 .; install -m 755 "$BINARY" holdfast; mv n1/data old; chown -R 65534:65534 old`)
}

// cloneIsNamed waits for the warnings about a copy of n3. They may never come, because a copy
// stops as soon as it is found to lack an entry or a term that the other copy has acknowledged.
func cloneIsNamed(s *site) {
	logged := func(name, pattern string) bool {
		return regexp.MustCompile(pattern).MatchString(s.members[name].Output())
	}
	stopped := func(name string) bool {
		return !s.members[name].Running() && logged(name, "rolled back.*started from an old copy")
	}
	defer func() {
		for name, member := range s.members {
			s.t.Logf("%s: %s", name, member.Tail())
		}
	}()
	testwait.Until(s.t, "warnings about the clone, or the exit of one copy", func() bool {
		warned := logged("n1", "two nodes appear to run as one member.*n3") && logged("n3", "cloned machine")
		return warned || stopped("n3") || stopped("clone")
	})
}

func rootOwns(files string) []step {
	return []step{dataOfNobody, do("chmod -R go= old; chown 0 old/" + files),
		says(nobody+"serve --data old --listen $NET.1:7433", 78, `server: data directory cannot be used: \w+ \S+ permission denied.*chown -R\n`)}
}

var mistakes = map[string][]step{
	// Settings
	"misspelled setting":       {do("echo 'max-session: 5' >>n1/holdfast.yaml"), checkSays(64, "max-sessions")},
	"join and initial-cluster": {do("echo join: $NET.2:7434 >>n1/holdfast.yaml"), checkSays(64, "mutually exclusive")},
	"two initial members":      {edit("n1", "/- n3=/d"), checkSays(64, "want an odd number")},
	"name not in the list":     {edit("n1", "s/^name:.*/name: n7/"), checkSays(64, "not this server's name")},
	"sibling without a port":   {do("echo siblings: $NET.2 >>n1/holdfast.yaml"), checkSays(64, "siblings.*port")},
	"lists differ":             {edit("n2", "s/- n3=/- n7=/"), start("n1", "n2", "n3"), logs("n1", "the member lists differ")},
	"member never started":     {start("n1", "n2"), says(status, 69, "n3 does not answer")},
	"started twice":            {running, start("n1"), logs("n1", "address already in use")},
	"client port in the list":  {edit("n1", `/- n2=/s/7434/7433/`), start("n1", "n2", "n3"), logs("n1", "check that this is the peer port")},

	// Certificate files
	"key of another member":  {do("cp n2/server.key n1"), checkSays(78, "private key does not match")},
	"missing key":            {do("rm n1/peer.key"), checkSays(1, "peer.key.*(no such file|does not exist)")},
	"another's certificate":  {do("cp n2/peer.* n1"), checkSays(78, "a certificate with its own name")},
	"client's certificate":   {do("cp client/cert.pem n1/server.pem; cp client/key.pem n1/server.key"), checkSays(78, "lacks serverAuth")},
	"address missing, check": {reissued("n1/server.pem", misnamed), checkSays(0, "does not name its advertised address")},
	"address missing, start": {reissued("n1/server.pem", misnamed), start("n1"), logs("n1", "does not name its advertised address")},
	"address missing, reload": {running, reissued("n1/server.pem", misnamed), logs("n1", "does not name its advertised address"),
		says(status, 0, "n1 at .*certificate does not name")},
	"early at a reload": {running, reissued("n1/server.pem", early), logs("n1", "not valid until"), says(askN1, 0, "leads")},
	"reversed chain": {withoutIntermediate("n1/server.pem", "ca"), do("cat intermediate.pem n1/server.pem >chain; mv chain n1/server.pem"),
		checkSays(78, "the chain is in the wrong order")},
	"client's reversed chain": {do("cat operator/ca.pem operator/cert.pem >chain; mv chain operator/cert.pem"), says(status, 64, "wrong order")},

	// Handshakes
	"server lacks its intermediate": {withoutIntermediate("n1/server.pem", "ca"), start("n1"),
		says(askN1, 69, `"CN=Issuing CA" is an intermediate, append it to the server's --cert`),
		do("cat intermediate.pem >>n1/server.pem"), says(askN1, 69, "not bootstrapped yet")},
	"client lacks its intermediate": {withoutIntermediate("operator/cert.pem", "ca"), start("n1"),
		says(askN1, 69, `"CN=Issuing CA" is an intermediate, append it to this client's --cert`)},
	"peer lacks its intermediate": {withoutIntermediate("n1/peer.pem", "peer-ca"), start("n1"), logs("n1", "is an intermediate, append.*Issuing CA")},
	"client dials the peer port":  {start("n1"), says(status+" --server $NET.1:7434", 69, "member's peer port.*use its client port")},
	"plain peer port": {edit("n1", `/^\(peer-\)\?\(cert\|key\|ca\):\|^operator-cert/d`), start("n1"),
		says(clean+status+" --server $NET.1:7434", 69, "client port"), logs("n1", "clients must use the client port")},
	"early client":          {reissued("operator/cert.pem", early), start("n1"), says(askN1, 69, "this client's certificate is not valid yet: wait until")},
	"expired client":        {reissued("operator/cert.pem", expired), start("n1"), says(askN1, 69, "this client's certificate has expired: replace")},
	"early server":          {reissued("n1/server.pem", early), start("n1"), says(askN1, 69, "the server's certificate is not valid yet")},
	"expired server":        {reissued("n1/server.pem", expired), start("n1"), says(askN1, 69, "the server's certificate has expired: replace")},
	"env not sourced":       {start("n1"), says(clean+askN1, 69, "the server requires TLS")},
	"no client certificate": {start("n1"), says("unset HOLDFAST_CERT HOLDFAST_KEY; "+askN1, 69, "requires a client certificate")},
	"wrong CA":              {start("n1"), says(askN1+" --ca n1/peer-ca.pem", 69, "not signed by a CA that this client trusts.*check the CA")},
	"CA and a plain PostgreSQL": {func(s *site) {
		engine := " --engine '" + pgtest.Shared(s.t).Database(s.t) + "'"
		for _, command := range []string{"run a" + engine + " -- true", "engine install" + engine, "lock list" + engine} {
			s.await("holdfast "+command, 69, "does not offer TLS.*unset HOLDFAST_CA")
		}
	}},
	"CA and a plain Redis": {func(s *site) {
		redis := &proc.Program{Args: s.shell("exec redis-server --bind $NET.5 --save ''")}
		testutil.Check(s.t, redis.Start())
		s.t.Cleanup(redis.Kill)
	}, says("holdfast run a --engine redis://$NET.5:6379 -- true", 69, "TLS.*unset HOLDFAST_CA")},

	// A running cluster
	"client takes a backup": {running, says(". client/env; holdfast backup saved", 1, "operator")},
	"member is down":        {running, stop("n3"), says(status+" --check", 1, "n3 at .*connection refused")},
	"majority is down":      {running, stop("n2", "n3"), says(status+" --check", 69, "(?s)n2 at .*refused.*a majority")},
	"outdated address":      {running, says(status+" --check -o json --server $NET.1,$NET.8 >/dev/null", 0, `listed address \S+\.8.*refused`)},
	"added before it runs":  {running, says("holdfast cluster add n4 --peer $NET.4:7434", 64, "start the new node first")},
	"leader's certificate": {reissued("n1/server.pem", misnamed), start("n1", "n2", "n3"),
		says(n1Leads+status+" --check", 69, "(?s)n1 at .*certificate does not name.*other members follow n1"),
		says(n1Leads+"holdfast backup --force saved", 69, "the leader at .* cannot be reached: the server's certificate does not name")},
	"leader behind a firewall": {firewall, edit("n1", "/^advertise:/d"), do("echo advertise: $NET.9:7433 >>n1/holdfast.yaml"), start("n1", "n2", "n3"),
		says(n1Leads+status+" --check --server $NET.2:7433", 69, "(?s)n1 at .*firewall.*other members follow n1"),
		says(n1Leads+"holdfast cluster transfer n3 --server $NET.2:7433", 69, "cannot be reached: .*firewall")},
	"default config on one host": {edit("n1", `/^initial-cluster:/,\$d; /^peer-/d`), start("n1"),
		says(status+" --check", 0, "3 addresses are listed, but .* has only one member")},
	"cloned machine": {running, stop("n3"), do("cp -r n3 clone"), edit("clone", "s/$NET.3:/$NET.4:/"), start("n3", "clone"),
		cloneIsNamed},

	// Data
	"empty disk": {running, stop("n1"), do("rm -r n1/data"), start("n1"), logs("n1", "the cluster already exists")},
	"empty disk with join": {running, stop("n1"), do("rm -r n1/data"), func(s *site) { s.setJoin("n1", "$NET.2:7434") }, start("n1"),
		logs("n1", "cluster remove n1.*cluster add n1")},
	"another's data":       {running, stop("n1", "n2"), do("rm -r n1/data; mv n2/data n1"), start("n1"), logs("n1", "holds the data of member n2")},
	"recover while in use": {running, says("holdfast recover n1/data --data other --i-am-the-only-one --keep-domain", 1, "is in use")},
	"root owns the mark":   rootOwns("*/mark"),
	"root owns the log":    rootOwns("*/wal/*"),
	"root owns a snapshot": rootOwns("*/snap/*"),
	"recover cannot create": {dataOfNobody,
		says(nobody+"recover old --data other --i-am-the-only-one --keep-domain", 1, "permission denied: first create the directory")},
}

func TestMistakesAreNamed(t *testing.T) {
	t.Parallel()
	binary := testbin.Holdfast(t)
	for name, steps := range mistakes {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newSite(t, binary, 3)
			for _, step := range steps {
				step(s)
			}
		})
	}
}

func TestHealthyClusterGetsNoWarning(t *testing.T) {
	s := newSite(t, testbin.Holdfast(t), 3)
	s.await(clean+check, 0, "^the settings are valid\n$")
	s.start("n1", "n2", "n3")
	s.awaitHealth()
	s.await(status+" --check >/dev/null", 0, "^$")
	for name, member := range s.members {
		if log := member.Output(); regexp.MustCompile("ALARM|second service|advertised address|as one member").MatchString(log) {
			t.Errorf("%s:\n%s", name, log)
		}
	}
}

// Root's recover left files that the server's user could not read, in both directories.
func TestRecoverAsRootKeepsTheOwner(t *testing.T) {
	s := newSite(t, testbin.Holdfast(t), 3)
	dataOfNobody(s)
	const command = "holdfast recover old --i-am-the-only-one --keep-domain --data "
	for _, script := range []string{command + "missing", "mkdir -p volume/lost+found; " + command + "volume", command + "n2 || true"} {
		s.must(script)
		s.await("find old missing ! -uid 65534 -o ! -gid 65534", 0, "^$")
	}
	s.await("find volume ! -uid 65534", 0, `^volume/lost\+found\n$`)
}
