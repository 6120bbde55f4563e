//go:build integration

package deploy

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"holdfast/internal/harness/port"
	"holdfast/internal/harness/proc"
	"holdfast/internal/testkit/etcdtest"
	"holdfast/internal/testkit/testwait"
)

// A controlPlane is a real API server and controller manager. It has no nodes: the test
// reports the status of each pod, as a kubelet would.
type controlPlane struct {
	t    *testing.T
	url  string
	http *http.Client

	mu          sync.Mutex
	pods        []pod
	fewestReady int // of the members, since it was last reset
}

type pod struct {
	Metadata struct{ Name, UID string }
	Spec     struct {
		Containers []struct{ Name, Image string }
	}
	Status struct {
		Conditions []struct{ Type, Status string }
	}
}

func (p pod) image() string { return p.Spec.Containers[0].Image }
func (p pod) crashes() bool { return strings.HasSuffix(p.image(), "broken") }
func (p pod) ready() bool {
	return len(p.Status.Conditions) > 0 && p.Status.Conditions[0].Status == "True"
}

const kubeconfig = `{"apiVersion": "v1", "kind": "Config", "current-context": "test",
"clusters": [{"name": "test", "cluster": {"server": %q, "insecure-skip-tls-verify": true}}],
"users": [{"name": "test", "user": {"token": "test"}}],
"contexts": [{"name": "test", "context": {"cluster": "test", "user": "test"}}]}`

func write(t *testing.T, path, text string) string {
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

func startControlPlane(t *testing.T) *controlPlane {
	dir, addr := t.TempDir(), port.For(t)
	etcd, err := etcdtest.Start(dir)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(etcd.Stop)
	k := &controlPlane{t: t, url: "https://" + addr, http: &http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}}}
	config, key := write(t, dir+"/kubeconfig", fmt.Sprintf(kubeconfig, k.url)), dir+"/key"
	t.Setenv("KUBECONFIG", config)
	t.Setenv("KUBECACHEDIR", dir+"/cache")
	run(t, "openssl", "genrsa", "-out", key, "2048")
	ip, number, _ := net.SplitHostPort(addr)
	server := startProgram(t, "kube-apiserver", "--etcd-servers="+strings.Join(etcd.Endpoints(), ","), "--cert-dir="+dir,
		"--bind-address="+ip, "--advertise-address="+ip, "--secure-port="+number, "--endpoint-reconciler-type=none", "--permit-address-sharing",
		"--token-auth-file="+write(t, dir+"/tokens", "test,admin,1,system:masters\n"), "--service-cluster-ip-range=10.96.0.0/24",
		"--service-account-issuer=https://kubernetes.default.svc", "--service-account-key-file="+key, "--service-account-signing-key-file="+key)
	testwait.Until(t, "the API server", func() bool {
		if err := server.Err(); err != nil {
			t.Fatal(err)
		}
		_, err := k.call(t.Context(), http.MethodGet, "/readyz", "")
		return err == nil
	})
	startProgram(t, "kube-controller-manager", "--kubeconfig="+config, "--leader-elect=false", "--secure-port=0",
		"--controllers=statefulset,disruption,serviceaccount,deployment,replicaset,pvc-protection")
	var kubelet sync.WaitGroup
	t.Cleanup(kubelet.Wait)
	kubelet.Go(func() {
		for ctx, tick := t.Context(), time.Tick(100*time.Millisecond); ctx.Err() == nil; <-tick {
			k.reportPods(ctx)
		}
	})
	return k
}

func (k *controlPlane) call(ctx context.Context, method, path, body string) ([]byte, error) {
	req, err := http.NewRequestWithContext(ctx, method, k.url+path, strings.NewReader(body))
	if err != nil {
		return nil, err
	}
	req.Header = http.Header{"Authorization": {"Bearer test"}, "Content-Type": {"application/merge-patch+json"}}
	res, err := k.http.Do(req)
	if err != nil {
		return nil, err
	}
	defer res.Body.Close()
	text, err := io.ReadAll(res.Body)
	if err == nil && res.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s: %s", res.Status, text)
	}
	return text, err
}

// reportPods makes the pods with a broken image crash. The others are ready while they
// are a majority. A failed request is repeated by the next call.
func (k *controlPlane) reportPods(ctx context.Context) {
	const pods = "/api/v1/namespaces/locks/pods"
	var list struct{ Items []pod }
	if text, err := k.call(ctx, http.MethodGet, pods, ""); err != nil || json.Unmarshal(text, &list) != nil {
		return
	}
	running, ready := 0, 0
	for _, p := range list.Items {
		if !p.crashes() {
			running++
		}
		if p.ready() {
			ready++
		}
	}
	k.mu.Lock()
	k.pods, k.fewestReady = list.Items, min(k.fewestReady, ready)
	k.mu.Unlock()
	for _, p := range list.Items {
		want, state := !p.crashes() && running >= 2, `"running": {"startedAt": "2026-01-01T00:00:00Z"}`
		if p.crashes() {
			state = `"waiting": {"reason": "CrashLoopBackOff"}`
		}
		if len(p.Status.Conditions) == 0 || p.ready() != want {
			_, _ = k.call(ctx, http.MethodPatch, pods+"/"+p.Metadata.Name+"/status", fmt.Sprintf(`{"metadata": {"uid": %q}, "status": {"phase": "Running",
				"conditions": [{"type": "Ready", "status": %q, "lastTransitionTime": "2026-01-01T00:00:00Z"}],
				"containerStatuses": [{"name": "holdfast", "ready": %v, "state": {%s}}]}}`,
				p.Metadata.UID, map[bool]string{true: "True", false: "False"}[want], want, state))
		}
	}
}

// await waits until the pods, sorted by name, have these image tags and this many are ready.
func (k *controlPlane) await(tags string, ready int) {
	k.t.Helper()
	testwait.Until(k.t, fmt.Sprintf("the tags %s with %d ready pods", tags, ready), func() bool {
		k.mu.Lock()
		defer k.mu.Unlock()
		var got []string
		missing := ready
		for _, p := range k.pods {
			if got = append(got, strings.TrimPrefix(p.image(), "holdfast:")); len(p.Status.Conditions) == 0 {
				return false
			} else if p.ready() {
				missing--
			}
		}
		return strings.Join(got, " ") == tags && missing == 0
	})
}

// resetFewestReady returns the lowest number of ready members since its previous call.
func (k *controlPlane) resetFewestReady() (fewest int) {
	k.mu.Lock()
	defer k.mu.Unlock()
	fewest, k.fewestReady = k.fewestReady, 3
	return fewest
}

// deploy installs or upgrades the chart, and starts the restart script with a pause of 4 s.
func (k *controlPlane) deploy(tag string) *proc.Program {
	run(k.t, "helm", "upgrade", "--install", "holdfast", chart, "-n", "locks", "--create-namespace", "--set", "image.tag="+tag)
	return startProgram(k.t, "helm/restart", "locks", "holdfast", "4")
}

func (k *controlPlane) finishes(script *proc.Program) {
	k.t.Helper()
	if err := script.Process().WaitOrKill(testwait.Timeout); err != nil || script.Process().Wait() != nil {
		k.t.Fatalf("the script did not finish: %v\n%s", err, script.Output())
	}
}

// If all pods crashed, the disruption budget refused every eviction, and the script waited in silence.
func TestChartOnKubernetes(t *testing.T) {
	k := startControlPlane(t)
	script := k.deploy("broken")
	k.await("broken broken broken", 0)
	script.Kill()
	k.finishes(k.deploy("v1"))
	k.await("v1 v1 v1", 3)

	k.resetFewestReady()
	script = k.deploy("v2")
	k.finishes(script)
	if pauses := strings.Count(script.Output(), "waiting 4 seconds"); pauses != 2 {
		t.Errorf("the script paused %d times between three members:\n%s", pauses, script.Output())
	}
	k.await("v2 v2 v2", 3)

	script = k.deploy("broken")
	testwait.Until(t, "the script to name its obstacle", func() bool {
		return strings.Contains(script.Output(), "not ready: holdfast-0; the disruption budget")
	})
	k.await("broken v2 v2", 2)
	script.Kill()
	run(t, "helm", "rollback", "holdfast", "-n", "locks")
	k.finishes(startProgram(t, "helm/restart", "locks", "holdfast"))
	k.await("v2 v2 v2", 3)
	if fewest := k.resetFewestReady(); fewest < 2 {
		t.Errorf("only %d members were ready during an upgrade or rollback", fewest)
	}

	example := find(t, "../docs/guides/elections.md", "(?s)```yaml\n(.*?)```")
	run(t, "kubectl", "apply", "-n", "locks", "--dry-run=server", "--validate=false", "-f", write(t, t.TempDir()+"/scheduler.yaml", example))
}
