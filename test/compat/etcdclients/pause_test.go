//go:build integration && linux

package etcdclients

import (
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"holdfast/internal/testkit/venv"
)

// A member that resumed ended its watches, observers and campaigns. jetcd then elected
// nobody, and etcd3gw's watch went silent.
func TestClientsAcrossAPause(t *testing.T) {
	classPath := filepath.Join(t.TempDir(), "classpath")
	check(t, program("mvn", "--batch-mode", "--quiet", "--ignore-transitive-repositories", "--file", "testdata/jetcd/pom.xml", "dependency:build-classpath", "-Dmdep.outputFile="+classPath).Run())
	scenarios := map[string]scenario{
		"jetcd":   scriptScenario("jetcd", "java", "-cp", string(must(os.ReadFile(classPath))(t)), "testdata/jetcd/Waiters.java"),
		"etcd3gw": scriptScenario("etcd3gw", must(venv.Python())(t), "testdata/client.py", "etcd3gw"),
	}
	for rank, role := range []string{"leader", "follower"} {
		t.Run(role, func(t *testing.T) {
			t.Parallel()
			c := startCluster(t, false)
			member, rest := (c.Leader(t)+rank)%3, map[string]func(*testing.T){}
			for name, begin := range scenarios {
				rest[name] = begin(t, c, c.Endpoints()[member])
			}
			check(t, c.Signal(member, syscall.SIGSTOP))
			<-time.After(5 * time.Second)
			check(t, c.Signal(member, syscall.SIGCONT))
			<-time.After(5 * time.Second) // longer than the grace of open calls
			for name, afterPause := range rest {
				t.Run(name, afterPause)
			}
		})
	}
}
