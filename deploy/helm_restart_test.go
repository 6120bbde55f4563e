//go:build integration

package deploy

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// scriptedKubectl answers each listing of the pods with the next file, so that a state can last for
// exactly one poll. A real control plane cannot be timed like that; TestChartOnKubernetes uses one.
// Its disruption budget allows an eviction only while all three pods are ready.
const scriptedKubectl = `#!/bin/sh
cd "$(dirname "$0")"
case $* in
*"get poddisruptionbudget"*) ;;
*"get statefulset"*) echo 1 1 3 new ;;
*"get pods"*)
	echo >>polls
	cp "pods-$(($(wc -l <polls)))" pods && cat pods ;;
create*)
	cat >/dev/null
	if [ "$(grep -c True pods)" != 3 ]; then
		echo "Cannot evict pod as it would violate the pod's disruption budget." >&2
		exit 1
	fi
	echo "evict $(basename "${3%/eviction}")" >>actions ;;
delete*)
	cat >/dev/null
	echo "delete $(basename "$3")" >>actions ;;
*) exit 1 ;;
esac
`

// podList turns a word for each pod, such as old-ready or new-crashing, into kubectl's output.
func podList(words string) string {
	states := map[string]string{"ready": "True,2026-01-01T00:00:00Z", "unready": "False,2026-01-01T00:00:00Z", "crashing": "False,"}
	var list strings.Builder
	for i, word := range strings.Fields(words) {
		revision, state, _ := strings.Cut(word, "-")
		fmt.Fprintf(&list, "p%d,uid,%s,%s,\n", i, revision, states[state])
	}
	return list.String()
}

// restartActions runs the script through some polls and a healthy last one, and returns what it did to the pods.
func restartActions(t *testing.T, polls []string) string {
	dir := t.TempDir()
	for name, text := range map[string]string{"kubectl": scriptedKubectl, "sleep": "#!/bin/sh\n", "actions": ""} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	for i, words := range append(polls, "new-ready new-ready new-ready") {
		write(t, fmt.Sprintf("%s/pods-%d", dir, i+1), podList(words))
	}
	script := exec.CommandContext(t.Context(), "helm/restart", "locks", "holdfast", "0")
	script.Env = append(os.Environ(), "PATH="+dir+":"+os.Getenv("PATH"))
	if out, err := script.CombinedOutput(); err != nil {
		t.Fatalf("%v:\n%s", err, out)
	}
	actions, err := os.ReadFile(filepath.Join(dir, "actions"))
	if err != nil {
		t.Fatal(err)
	}
	return strings.ReplaceAll(strings.TrimSpace(string(actions)), "\n", ", ")
}

// While the first pod crashed, one poll that found the others unready made the script delete them.
func TestRestartDeletesRunningPodsOnlyToRepair(t *testing.T) {
	const (
		healthy = "old-ready old-ready old-ready"
		broken  = "old-unready old-unready old-unready"
	)
	for _, c := range []struct {
		name, want string
		polls      []string
	}{
		{"an election beside a crashing pod", "evict p0", []string{
			healthy, healthy, "new-crashing old-ready old-ready", "new-crashing old-unready old-unready", "new-crashing old-ready old-ready",
		}},
		{"an election before the first step", "", []string{healthy, broken}},
		{"no pod was ready", "delete p0, delete p1", []string{
			broken, broken, "new-unready old-unready old-unready",
		}},
		{"the pods have recovered since", "evict p0", []string{broken, healthy, "new-crashing old-unready old-unready"}},
		{"a rollback", "delete p0", []string{"old-crashing new-ready new-ready", "old-crashing new-ready new-ready"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			if got := restartActions(t, c.polls); got != c.want {
				t.Errorf("the script did %q, want %q", got, c.want)
			}
		})
	}
}
