//go:build integration

package operatortest

import (
	"fmt"
	"strings"
	"testing"

	"holdfast/internal/harness/proc"
	"holdfast/internal/testkit/testbin"
	"holdfast/internal/testkit/testutil"
	"holdfast/internal/testkit/testwait"
)

// A machine is a network namespace that shares the site's directory.
type machine struct {
	*site
	pid int
}

func (s *site) newMachine() machine {
	p := &proc.Program{Args: []string{"unshare", "--net", "sh", "-ec", "ip link set lo up; echo up; exec sleep 3600"}}
	testutil.Check(s.t, p.Start())
	s.t.Cleanup(p.Kill)
	testwait.Until(s.t, "a network namespace", func() bool { return strings.Contains(p.Output(), "up\n") })
	return machine{s, p.Process().PID()}
}

// in returns a command line that runs on the machine, without the operator's settings.
func (m machine) in(command string) string {
	return fmt.Sprintf("%sexec nsenter --target %d --net %s", clean, m.pid, command)
}

func (m machine) expect(command string, code int, pattern string) {
	m.t.Helper()
	m.await(m.in(command), code, pattern)
}

// launch runs a program until the test ends, or until it is killed.
func (m machine) launch(command string) *proc.Program {
	p := &proc.Program{Args: m.shell(m.in(command))}
	testutil.Check(m.t, p.Start())
	m.t.Cleanup(p.Kill)
	return p
}

// newNetwork returns two machines, with the addresses 192.0.2.1 and 192.0.2.2.
func newNetwork(t *testing.T) (server, other machine) {
	s := &site{t: t, binary: testbin.Holdfast(t), dir: t.TempDir()}
	server, other = s.newMachine(), s.newMachine()
	s.must(fmt.Sprintf("ip link add eth0 netns %d type veth peer name eth0 netns %d", server.pid, other.pid))
	for i, m := range []machine{server, other} {
		s.must(m.in(fmt.Sprintf("sh -ec 'ip address add 192.0.2.%d/24 dev eth0; ip link set eth0 up'", i+1)))
	}
	s.must(`holdfast cluster init --dir tls n1=192.0.2.1 --san 127.0.0.1
		echo operator-0123456789abcdef >alice.token; echo "alice:$(cat alice.token)" >operators
		echo client-0a1b2c3d4e5f6a7b8c9d0e1f2 >bob.token
		echo "{roles: {all: [{allow: [operate], locks: ['*']}]}, identities: {bob: {roles: [all], tokens: [$(cat bob.token)]}}}" >policy.yaml`)
	return server, other
}

// With only a certificate and a key, the server gave every lock and value to anyone.
func TestTLSAloneServesNoOtherMachine(t *testing.T) {
	t.Parallel()
	server, other := newNetwork(t)
	const (
		serve = `"$BINARY" serve --data data --listen 0.0.0.0:7433 --etcd-listen 192.0.2.1:2379 --cert tls/n1/server.pem --key tls/n1/server.key`
		cli   = `env HOLDFAST_SERVER=192.0.2.1:7433 HOLDFAST_CA=tls/client/ca.pem "$BINARY" `
		curl  = `curl -sS --noproxy '*' --cacert tls/client/ca.pem -w ' %{http_code}' https://192.0.2.1:`
		json  = ` -H 'Content-Type: application/json' -d `
		why   = "neither --ca nor an access policy"
	)
	running := server.launch(serve + " --operator-token-file operators")
	server.expect(cli+"value put secret 1 --server 127.0.0.1:7433", 0, "")
	server.expect(cli+"value get secret", 0, "1")
	other.expect(cli+"value get secret", 1, why)
	other.expect(cli+"run job -- true", 1, why)
	other.expect(curl+"7433/v1/watch", 0, `(?s)`+why+".* 403$")
	other.expect(curl+"7433/holdfast.v1.LockService/OpenSession"+json+`'{"ttlMs":9000}'`, 0, `(?s)`+why+".* 403$")
	other.expect(curl+"2379/v3/kv/range"+json+`'{"key":"YQ=="}'`, 0, "permission denied")
	other.expect(curl+"7433/metrics", 0, `(?s)`+why+".* 403$")
	other.expect(curl+"7433/healthz", 0, " 200$")
	for _, probe := range []string{"7433/readyz", "2379/readyz", "2379/health"} {
		other.expect(curl+probe, 0, `(?s)`+why+".* 503$")
	}
	server.expect(cli+"cluster status --check", 69, why)

	other.expect(cli+"auth apply policy.yaml --operator-token-file alice.token", 0, "")
	other.expect(curl+"7433/readyz", 0, " 200$")
	other.expect(cli+"run job --auth-token-file bob.token -- true", 0, "")
	other.expect(cli+"value get secret", 1, "authentication required")

	// The name that a caller gives is not who acted.
	other.expect(cli+"lock acquire held --for 10m --handle handle --auth-token-file bob.token >token", 0, "")
	const revoke = `"{\"lock\":\"held\",\"by\":\"console\",\"grant\":$(cut -d@ -f1 token)}"`
	other.expect(curl+`7433/holdfast.v1.LockService/RevokeGrant -H "Authorization: Bearer $(cat bob.token)"`+json+revoke, 0, " 200$")
	other.expect(cli+"lock get held --auth-token-file bob.token", 0, "by bob")
	other.expect(cli+"audit --auth-token-file bob.token", 0, `(?s)apply-policy[^\n]* alice +token alice.*revoke[^\n]* bob +identity bob`)

	other.expect(cli+"auth disable --operator-token-file alice.token", 0, "")
	other.expect(cli+"value get secret --auth-token-file bob.token", 1, why)

	running.Kill()
	server.launch(serve + " --insecure")
	other.expect(cli+"value get secret", 0, "1")
	other.expect(curl+"7433/readyz", 0, " 200$")
}

// A follower forwarded the stream of a client that could not reach the leader, and the leader served it.
func TestNoFollowerLetsAnotherMachineIn(t *testing.T) {
	t.Parallel()
	server, other := newNetwork(t)
	server.must(`holdfast cluster init --dir trio n1=127.0.0.1:7501 n2=127.0.0.1:7503 n3=127.0.0.1:7505 --san 192.0.2.1
		sed -i -e '/^ca:/d' -e '/^operator-cert-name:/d' -e 's/^listen: "127.0.0.1/listen: "0.0.0.0/' trio/n?/holdfast.yaml`)
	for _, name := range []string{"n1", "n2", "n3"} {
		server.launch(`"$BINARY" serve --config trio/` + name + "/holdfast.yaml")
	}
	const run = `"$BINARY" run job --ca trio/client/ca.pem --server `
	server.expect(run+"127.0.0.1:7501 --wait 1m -- echo granted", 0, "granted")
	for _, port := range []string{"7501", "7503", "7505"} {
		output, _ := other.run(other.in(run + "192.0.2.1:" + port + " --wait 10s -- echo granted"))
		if strings.Contains(output, "granted\n") || !strings.Contains(output, "neither --ca nor an access policy") {
			t.Errorf("port %s: %s", port, output)
		}
	}
}

// Every caller on loopback was an operator.
func TestOnlyRootAndTheServersUserAreLocalOperators(t *testing.T) {
	t.Parallel()
	s := &site{t: t, binary: testbin.Holdfast(t), dir: t.TempDir()}
	s.must(`chmod 755 ..; chmod 777 .; ln "$BINARY" holdfast 2>/dev/null || cp "$BINARY" holdfast`)
	m := s.newMachine()
	as := func(uid int) string {
		return fmt.Sprintf("setpriv --reuid %d --regid %[1]d --clear-groups ./holdfast ", uid)
	}
	const root, owner, stranger = 0, 65533, 65534
	m.launch(as(owner) + "serve --data data")

	m.expect(as(stranger)+"lock acquire held --for 10m --handle handle", 0, "")
	m.expect(as(stranger)+"run nightly --schedule '* * * * *' -- true", 0, "")
	const revoke = "lock revoke held --token 1"
	for _, command := range []string{"backup stolen", revoke} {
		m.expect(as(stranger)+command, 1, "nobody is not an operator.*sudo.*--operator-token-file")
	}
	m.expect(as(owner)+"backup --force own", 0, "")
	m.expect(as(root)+revoke, 0, "")
	m.expect(as(root)+"audit", 0, `backup[^\n]* nobody .*denied`)
}
