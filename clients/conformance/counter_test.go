//go:build integration && linux

package conformance

import (
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"holdfast/internal/harness/localcluster"
)

// A counterRun is the state that the workers of TestNoAcknowledgedUpdateIsLost share.
type counterRun struct {
	row     *counter
	cluster *localcluster.Cluster
	// unfinished counts the workers that have not had all their turns and faults yet. All
	// keep working until it is zero, because a paused worker needs a successor.
	unfinished atomic.Int32
	faults     sync.Mutex // held during a fault, so that a quorum and a successor remain

	mu           sync.Mutex
	acknowledged map[int]string // the worker that wrote each value
	unknown      int            // writes that may have taken effect
}

// TestNoAcknowledgedUpdateIsLost has workers in all languages read a row and write the
// next value. Each is paused between the two, is paused during a write, and sees a leader
// killed. Two writes of one value would be a lost update.
func TestNoAcknowledgedUpdateIsLost(t *testing.T) {
	run := &counterRun{row: newCounter(t, "counter"), cluster: startCluster(t), acknowledged: map[int]string{}}
	run.unfinished.Store(int32(len(languages)))
	together(t, languages, run.cluster, 3*time.Second, run.work) // expiry is the subject, and any acquire may fail
	n, acknowledged := run.row.read(t), len(run.acknowledged)
	if n < acknowledged || n > acknowledged+run.unknown {
		t.Errorf("the row is %d after %d acknowledged writes and %d with an unknown outcome", n, acknowledged, run.unknown)
	}
	t.Logf("the row is %d after %d acknowledged writes and %d with an unknown outcome", n, acknowledged, run.unknown)
}

func (run *counterRun) work(a *actor) {
	s := a.s
	finished := sync.OnceFunc(func() { run.unfinished.Add(-1) })
	defer finished()
	s.lock = "counter"
	faults := []func(*request, command) event{run.pauseBeforeWrite, run.killLeader, run.pauseDuringWrite}
	for written := 0; run.unfinished.Load() > 0; {
		check(s, s.ctx.Err())
		g := a.begin(command{Arm: []string{run.row.url}})
		if e := g.outcome(); e.Event == "failed" {
			s.Logf("%+v", e)
			continue
		}
		value := run.row.read(s.T) + 1
		write := command{Op: "write", ID: g.id, SQL: fmt.Sprint("UPDATE counter SET n = ", value), Unchecked: true}
		var e event
		if len(faults) > 0 && written >= 3 && run.faults.TryLock() {
			func() {
				defer run.faults.Unlock()
				e = faults[0](g, write)
			}()
			faults, written = faults[1:], 0
		} else {
			e = g.call(write, "written")
		}
		if run.record(s, value, e) {
			written++
		}
		s.wantError(g.leave(), "", "LockLost")
		if len(faults) == 0 && written >= 3 {
			finished()
		}
	}
}

// record notes the result of a write, and reports whether it was acknowledged.
func (run *counterRun) record(s *stage, value int, e event) bool {
	run.mu.Lock()
	defer run.mu.Unlock()
	switch e.Error {
	case "":
		if other, taken := run.acknowledged[value]; taken {
			s.Errorf("the update to %d by %s was lost", value, other)
		}
		run.acknowledged[value] = s.language.name
	case "Refused":
	default:
		run.unknown++
	}
	return e.Error == ""
}

// awaitSuccessor waits until a later holder has changed the row.
func (run *counterRun) awaitSuccessor(s *stage) {
	before := run.row.read(s.T)
	s.until("a successor to write", func() bool { return run.row.read(s.T) > before+1 })
}

func (run *counterRun) pauseBeforeWrite(g *request, write command) event {
	g.pause()
	run.awaitSuccessor(g.s)
	g.resume()
	e := g.write(write)
	g.s.wantError(e, "Refused")
	return e
}

func (run *counterRun) pauseDuringWrite(g *request, write command) event {
	g.send(write)
	<-time.After(rand.N(2 * time.Millisecond))
	g.pause()
	run.awaitSuccessor(g.s)
	g.resume()
	return g.receive(g.replies, "written")
}

func (run *counterRun) killLeader(g *request, write command) event {
	leader := g.s.leader()
	leader.Kill()
	e := g.call(write, "written")
	g.s.leader(leader)
	check(g.s, run.cluster.Start(g.s.ctx, leader))
	return e
}
