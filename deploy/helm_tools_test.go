//go:build integration

package deploy

import (
	"crypto/x509"
	"crypto/x509/pkix"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"go.yaml.in/yaml/v4"

	"holdfast/internal/base/pki"
	"holdfast/internal/testkit/testbin"
	"holdfast/internal/testkit/testutil"
	"holdfast/internal/testkit/testwait"
)

// A tool is a pod that is no member, as a local command.
type tool struct{ env, args []string }

// tool mounts the volumes of an object's pod in dir.
func (r release) tool(t *testing.T, all objects, key, dir string) tool {
	var pod podSpec
	if err := yaml.Unmarshal([]byte(toYAML(t, field(all.pods()[key], "spec"))), &pod); err != nil {
		t.Fatal(err)
	}
	r.mount(t, pod, dir)
	c := pod.Containers[0]
	local := tool{env: container{Args: r.env(c), Mounts: c.Mounts}.args(0, dir)}
	for _, arg := range c.args(0, dir) {
		local.args = append(local.args, strings.NewReplacer(r.dns...).Replace(arg))
	}
	return local
}

// with replaces the arguments, as "kubectl exec" does.
func (p tool) with(args ...string) tool { return tool{p.env, args} }

func (p tool) run() (string, error) {
	cmd := exec.Command("holdfast", p.args...)
	cmd.Env = append(os.Environ(), p.env...)
	out, err := cmd.CombinedOutput()
	return string(out), err
}

// succeeds repeats the command, since an election may interrupt it.
func (p tool) succeeds(t *testing.T) (out string) {
	t.Helper()
	testwait.Until(t, fmt.Sprint(p.args), func() bool {
		var err error
		out, err = p.run()
		t.Log(out)
		return err == nil
	})
	return out
}

func (p tool) fails(t *testing.T, reason string) {
	t.Helper()
	if out, err := p.run(); err == nil || !strings.Contains(out, reason) {
		t.Fatalf("%v: got %v, want an error with %q\n%s", p.args, err, reason, out)
	}
}

func (p tool) newToken(t *testing.T) uint64 {
	out := p.with("run", "probe", "--ttl=1m", "--", "printenv", "HOLDFAST_TOKEN_NUMBER").succeeds(t)
	return testutil.Must(strconv.ParseUint(regexp.MustCompile(`(?m)^\d+$`).FindString(out), 10, 64))(t)
}

// startAll starts the three pods, the first with its volumes in first.
func (r release) startAll(t *testing.T, pod podSpec, first string) (dirs []string, stops []func()) {
	dirs = []string{first, t.TempDir(), t.TempDir()}
	for i, dir := range dirs {
		stops = append(stops, r.start(t, pod, i, dir))
	}
	return dirs, stops
}

// checkRenewal runs a release with shared Secrets. renew must give them a lifetime of two hours.
func (r release) checkRenewal(t *testing.T, values string, renew func()) {
	pod, all := render(t, values), renderAll(t, chart, "--set", values)
	if len(pod.Init) != 0 || len(pod.Containers) != 1 {
		t.Fatalf("want only the server's container: %+v", pod)
	}
	dirs, stops := r.startAll(t, pod, t.TempDir())
	r.awaitReady(t, pod)
	admin := r.tool(t, all, "Deployment/holdfast-admin", t.TempDir())
	admin.with("lock", "acquire", "held", "--for=1h", "--handle", t.TempDir()+"/handle").succeeds(t)

	renew()
	renewed := regexp.MustCompile(`certificate_lifetime_seconds.file="cert".* 7200\n`)
	for i, h := range r.hosts {
		r.mount(t, pod, dirs[i])
		testwait.Until(t, "both renewed certificates to be in use", func() bool {
			return len(renewed.FindAllString(h.await(t, 7435, "/metrics"), -1)) == 2
		})
		if i == 0 { // New connections must work between old and renewed certificates.
			stops[i]()
			r.start(t, pod, i, dirs[i])
			r.awaitReady(t, pod)
		}
	}
	r.tool(t, all, "Pod/holdfast-test", t.TempDir()).succeeds(t)
	r.tool(t, all, "CronJob/holdfast-backup", t.TempDir()).succeeds(t)
	admin.with("run", "held", "--no-wait", "--conflict-exit-code=0", "--", "false").succeeds(t)
}

func TestHelmStandardSecrets(t *testing.T) {
	r := newRelease(t)
	clientCA, peerCA := testutil.Must(pki.NewCA("clients"))(t), testutil.Must(pki.NewCA("peers"))(t)
	var addresses []net.IP
	for _, h := range r.hosts {
		addresses = append(addresses, net.ParseIP(string(h)))
	}
	issue := func(lifetime time.Duration) {
		for name, c := range map[string]struct {
			ca   *pki.Pair
			cert x509.Certificate
		}{
			"holdfast-server":   {clientCA, x509.Certificate{IPAddresses: addresses}},
			"holdfast-peer":     {peerCA, x509.Certificate{DNSNames: []string{"holdfast-0", "holdfast-1", "holdfast-2"}}},
			"holdfast-operator": {ca: clientCA},
		} {
			c.cert.Subject = pkix.Name{CommonName: name}
			c.cert.NotBefore = time.Now().Add(-time.Minute)
			c.cert.NotAfter = c.cert.NotBefore.Add(lifetime)
			pair, dir := testutil.Must(c.ca.Issue(c.cert))(t), r.secret(name)
			run(t, "mkdir", "-p", dir)
			write(t, dir+"/tls.crt", string(pair.CertPEM))
			write(t, dir+"/tls.key", string(pair.KeyPEM))
			write(t, dir+"/ca.crt", string(c.ca.CertPEM))
		}
	}
	issue(time.Hour)
	r.checkRenewal(t, "tls.shared=true,admin.enabled=true,backup.enabled=true", func() { issue(2 * time.Hour) })
}

func TestHelmToolsWithoutTLS(t *testing.T) {
	const values = "tls.enabled=false,admin.enabled=true"
	r, all := newRelease(t), renderAll(t, chart, "--set", values)
	admin := startProgram(t, append([]string{"holdfast"}, r.tool(t, all, "Deployment/holdfast-admin", t.TempDir()).args...)...)
	r.startAll(t, render(t, values), t.TempDir())
	r.tool(t, all, "Pod/holdfast-test", t.TempDir()).succeeds(t)
	if err := admin.Err(); err != nil {
		t.Fatalf("the admin pod has ended: %v", err)
	}
	if err := admin.Process().Signal(syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	if err := admin.Process().WaitOrKill(testwait.Timeout); err != nil {
		t.Errorf("the admin pod did not stop: %v", err)
	}
}

func TestHelmBackupAndRestore(t *testing.T) {
	const values = "admin.enabled=true,backup.enabled=true,backup.keep=2"
	r, all, volumes := newRelease(t), renderAll(t, chart, "--set", values), t.TempDir()
	run(t, "cp", "-r", r.secrets+"/operator", r.secret("holdfast-operator-tls"))
	admin := r.tool(t, all, "Deployment/holdfast-admin", t.TempDir())
	_, stops := r.startAll(t, render(t, values), volumes)
	for range 3 {
		r.tool(t, all, "Pod/holdfast-test", t.TempDir()).succeeds(t)
		r.tool(t, all, "CronJob/holdfast-backup", volumes).succeeds(t)
	}
	files := testutil.Must(filepath.Glob(volumes + "/backups/*"))(t)
	if len(files) != 2 {
		t.Fatalf("want two backups, got %v", files)
	}
	job := func(values string) tool {
		return r.tool(t, renderAll(t, chart, restoreSwitch, "--set", values), "Job/holdfast-restore", volumes)
	}
	restore, highest := "restore.file="+filepath.Base(files[0]), admin.newToken(t)
	for range 2 {
		for _, stop := range stops {
			job(restore).fails(t, "still running")
			stop()
		}
		job(restore).fails(t, "not empty")
		run(t, "rm", "-r", volumes+"/data/holdfast")
		job("restore.file=missing").fails(t, filepath.Base(files[1]))
		job(restore).succeeds(t)

		pod := render(t, find(t, manual, `--set '(stopped=false.*?)'`))
		_, stops = r.startAll(t, pod, volumes)
		for i := 1; i < 3; i++ {
			admin.with("cluster", "add", fmt.Sprint("holdfast-", i), "--peer", string(r.hosts[i])+":7434").succeeds(t)
		}
		r.awaitReady(t, pod)
		token := admin.newToken(t)
		if token <= highest {
			t.Fatalf("the token %d is not above %d", token, highest)
		}
		highest = token
		restore += fmt.Sprint(",restore.above=", token)
	}
}

func TestHelmReleasedImage(t *testing.T) {
	t.Setenv("PATH", filepath.Dir(testbin.Released(t, testbin.LastRelease(t)))+":"+os.Getenv("PATH"))
	for _, replicas := range []int{1, 3} {
		r, pod := newRelease(t), render(t, fmt.Sprint("replicas=", replicas))
		for i := range replicas {
			r.start(t, pod, i, t.TempDir())
		}
		retry(t, append(append([]string{"run", "job"}, r.hosts[0].flags(r.secrets+"/client")...), "--", "true")...)
	}
}
