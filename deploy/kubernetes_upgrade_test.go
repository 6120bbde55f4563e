//go:build integration

package deploy

import (
	"os/exec"
	"strings"
	"testing"
)

func upgradeArgs(values string) []string {
	return []string{"upgrade", "holdfast", chart, "-n", "locks", "--reuse-values", "--set", values}
}

func upgrade(t *testing.T, values string) {
	t.Helper()
	run(t, "helm", upgradeArgs(values)...)
}

func upgradeFails(t *testing.T, values, reason string) {
	t.Helper()
	if out, err := exec.Command("helm", upgradeArgs(values)...).CombinedOutput(); err == nil || !strings.Contains(string(out), reason) {
		t.Fatalf("%s: got %v, want an error with %q\n%s", values, err, reason, out)
	}
}

func TestChartUpgradesFromTheRelease(t *testing.T) {
	k := startControlPlane(t)
	run(t, "helm", "install", "holdfast", releasedChart(t), "-n", "locks", "--create-namespace", "--set", "image.tag=v1")
	k.await("v1 v1 v1", 3)
	spec := func() string { return kubectl(t, "get", "statefulset/holdfast", "-o", "jsonpath={.spec}") }
	before := spec()
	upgrade(t, "image.tag=v1")
	wantSame(t, spec(), before)

	k.resetFewestReady()
	upgrade(t, "updateStrategy=RollingUpdate,image.tag=broken")
	k.await("v1 v1 broken", 2)
	upgrade(t, "image.tag=v2,tls.shared=true,podLabels.team=a")
	kubectl(t, "rollout", "status", "statefulset/holdfast", "--timeout=5m")
	k.await("v2 v2 v2", 3)
	if fewest := k.resetFewestReady(); fewest < 2 {
		t.Errorf("only %d members were ready during a rolling update", fewest)
	}

	upgrade(t, "updateStrategy=OnDelete,stopped=true")
	k.await("", 0)
	upgradeFails(t, "restore.file=a", "can repeat tokens")
	kubectl(t, "delete", "pvc/data-holdfast-0")
	job := run(t, "helm", "template", "holdfast", chart, "-n", "locks", "-s", "templates/restore.yaml", restoreSwitch, "--set", "restore.file=a")
	kubectl(t, "create", "-f", write(t, t.TempDir()+"/job.yaml", job))
	upgradeFails(t, "stopped=false", "data-holdfast-1 is from before the restore")
	kubectl(t, "delete", "pvc/data-holdfast-1", "pvc/data-holdfast-2")
	upgrade(t, "stopped=false")
	k.await("v2 v2 v2", 3)
}
