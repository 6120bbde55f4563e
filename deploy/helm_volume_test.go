//go:build integration

package deploy

import (
	"fmt"
	"os/exec"
	"strings"
	"testing"

	"holdfast/internal/testkit/testwait"
)

// awaitRefusal waits until the server on h gives a reason for not granting a lock.
func (h host) awaitRefusal(t *testing.T, reason string) {
	t.Helper()
	testwait.Until(t, reason, func() bool {
		out, err := exec.Command("holdfast", "run", "held", "--no-wait", "--server", string(h), "--", "true").CombinedOutput()
		if err == nil {
			t.Fatal("a second service has granted the held lock")
		}
		return strings.Contains(string(out), reason)
	})
}

// The first pod of a grown or restored cluster started a second service on an empty volume.
func TestHelmLostVolumes(t *testing.T) {
	r, backup := newRelease(t), t.TempDir()+"/backup"
	for _, c := range []struct {
		restore              bool
		values, firstPodSays string
	}{
		{false, "initialReplicas=1", "will not start a second service"},
		{true, find(t, manual, `--set 'stopped=false,(initialReplicas.*?)'`), "waiting to be added"},
	} {
		t.Run(c.values, func(t *testing.T) {
			pod, dirs := render(t, "tls.enabled=false,"+c.values), []string{t.TempDir(), t.TempDir(), t.TempDir()}
			if c.restore {
				run(t, "holdfast", "restore", backup, "--data", dirs[0]+"/data/holdfast", "--keep-domain")
			}
			var stops [3]func()
			for i, dir := range dirs {
				stops[i] = r.start(t, pod, i, dir)
			}
			for i := 1; i < 3; i++ {
				retry(t, "cluster", "add", fmt.Sprint("holdfast-", i), "--peer", string(r.hosts[i])+":7434")
			}
			r.awaitReady(t, pod)
			retry(t, "backup", "--force", backup)
			retry(t, "lock", "acquire", "held", "--for", "1h", "--handle", t.TempDir()+"/handle")
			for i, reason := range []string{c.firstPodSays, "waiting to be added", "waiting to be added"} {
				stops[i]()
				// The new pod has another IP address, which the others' DNS does not know yet.
				old := r.hosts[i]
				r.hosts[i] = newHost()
				stop := r.start(t, pod, i, t.TempDir())
				r.hosts[i].awaitRefusal(t, reason)
				stop()
				r.hosts[i] = old
				r.start(t, pod, i, dirs[i])
				r.awaitReady(t, pod)
			}
		})
	}
}
