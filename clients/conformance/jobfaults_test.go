//go:build integration && linux

package conformance

import (
	"context"
	"crypto/rand"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"holdfast/engine/cluster"
	"holdfast/internal/harness/localcluster"
	"holdfast/internal/testkit/testutil"
)

// A jobService is the service of one case of TestJobs. A fault prepares it before the
// callers start.
type jobService struct {
	*stage
	env []string // of the callers
	// damage runs just before the work ends, and repair while it ends.
	damage, repair func()

	starting, ending  sync.WaitGroup // count the callers
	damaged, repaired chan struct{}
}

func newJobService(t *testing.T, fault func(*jobService)) *jobService {
	j := &jobService{
		stage: newStage(t, language{}), damage: func() {}, repair: func() {},
		damaged: make(chan struct{}), repaired: make(chan struct{}),
	}
	defer j.started()
	if fault != nil {
		fault(j)
	}
	if j.cluster == nil {
		j.use(shared, "")
	}
	j.awaitNewestVersion()
	j.env = append(j.env, "HOLDFAST_SERVER="+j.cluster.Endpoints())
	return j
}

func (j *jobService) injectFault() {
	defer close(j.repaired)
	j.starting.Wait()
	func() {
		defer close(j.damaged)
		j.damage()
	}()
	j.repair()
}

// awaitCallers waits until every caller has ended, but no longer than limit.
func (j *jobService) awaitCallers(limit time.Duration) {
	ctx, cancel := context.WithTimeout(j.ctx, limit)
	go func() {
		defer cancel()
		j.ending.Wait()
	}()
	<-ctx.Done()
}

// withoutQuorum stops the leader and a follower for a time, or until all callers have given up.
func withoutQuorum(outage time.Duration) func(*jobService) {
	return func(j *jobService) {
		j.use(startCluster(j.T), "")
		var stopped []*localcluster.Node
		j.damage = func() {
			leader := j.leader()
			stopped = []*localcluster.Node{leader, j.cluster.Others(leader)[0]}
			for _, n := range stopped {
				n.Kill()
			}
		}
		j.repair = func() {
			j.awaitCallers(outage)
			check(j, j.cluster.Start(j.ctx, stopped...))
		}
	}
}

func leaderDies(j *jobService) {
	j.use(startCluster(j.T), "")
	j.damage = func() { j.leader().Kill() }
}

func revoked(j *jobService) {
	j.damage = func() {
		for _, l := range jobCallers {
			lock := j.lock + "/" + l.name
			for _, h := range j.get(lock).Holders {
				must(j.rival.Revoke(j.ctx, lock, h.Grant, cluster.RevokeOptions{By: "test"}))(j)
			}
		}
	}
}

// restoreOn takes a backup, stops the nodes, and starts a restored service on the first.
func (j *jobService) restoreOn(nodes ...*localcluster.Node) {
	dir := testutil.MemoryDir(j.T)
	backup, data := filepath.Join(dir, "backup"), filepath.Join(dir, "data")
	j.holdfast("backup", backup)
	j.holdfast("restore", backup, "--data", data, "--keep-domain")
	for _, n := range nodes {
		n.Kill()
	}
	n := nodes[0]
	n.Dir, n.InitialCluster = data, ""
	check(j, n.Start())
	j.Cleanup(n.Kill) // before its directory is removed
	must(n.AwaitReady(j.ctx, 0))(j)
}

func restored(j *jobService) {
	j.use(startCluster(j.T), "")
	j.damage = func() {
		j.restoreOn(j.cluster.Nodes...)
		j.use(j.cluster, "")
	}
}

// copyReplacesLeader starts a restored copy at the leader's address, while the other two
// members go on. The work lasts until a client that believed the copy would have given up.
func copyReplacesLeader(j *jobService) {
	j.use(startCluster(j.T), "")
	j.damage = func() {
		j.restoreOn(j.leader())
		<-time.After(longTTL/6 + 10*time.Second)
	}
}

// limitCallers starts a cluster with a policy. It returns the callers' token, and a function
// that sets their quotas.
func (j *jobService) limitCallers() (token string, setQuotas func(string)) {
	operator, admin, app := rand.Text()+rand.Text(), rand.Text()+rand.Text(), rand.Text()+rand.Text()
	operatorFile, appFile := filepath.Join(j.TempDir(), "operator"), filepath.Join(j.TempDir(), "app")
	check(j, os.WriteFile(operatorFile, []byte("test:"+operator), 0o600))
	check(j, os.WriteFile(appFile, []byte(app), 0o600))
	j.use(startCluster(j.T, func(c *localcluster.Config) {
		c.Size, c.Flags = 1, append(c.Flags, "--operator-token-file", operatorFile)
	}), operator)
	j.env = append(j.env, "HOLDFAST_AUTH_TOKEN_FILE="+appFile)
	return app, func(quotas string) {
		text := strings.Replace(fmt.Sprintf(policy, admin, app), "roles: [app]", "roles: [app], quotas: {"+quotas+"}", 1)
		must(j.rival.ApplyPolicy(j.ctx, text, "test"))(j)
	}
}

// asCaller returns a stage whose rival shares the callers' quotas.
func (j *jobService) asCaller(token string) *stage {
	s := *j.stage
	s.use(j.cluster, token)
	return &s
}

func fullQuota(j *jobService) {
	token, setQuotas := j.limitCallers()
	setQuotas("sessions: 1")
	j.asCaller(token).rivalHolds()
}

// overloaded has another client exceed the callers' request rate while their work ends.
func overloaded(j *jobService) {
	token, setQuotas := j.limitCallers()
	setQuotas("")
	other := j.asCaller(token).rival
	flood := func() {
		ctx, cancel := context.WithTimeout(j.ctx, 2*time.Second)
		defer cancel()
		var readers sync.WaitGroup
		for range 20 {
			readers.Go(func() { _, _ = other.Get(ctx, j.lock, cluster.GetOptions{}) }) // most are refused
		}
		readers.Wait()
	}
	j.damage = func() {
		setQuotas("requests-per-second: 2")
		flood()
	}
	j.repair = flood
}
