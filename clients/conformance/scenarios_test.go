//go:build integration && linux

package conformance

import (
	"sync"
	"testing"
	"time"

	"holdfast/internal/harness/localcluster"
)

// A scenario is a test that every client must pass. Codes such as C16 refer to
// docs/casebook.md.
type scenario struct {
	name string
	run  func(*stage)
	// jsonOnly is set if the scenario needs the proxy.
	jsonOnly bool
	// ownCluster is set if the scenario starts its cluster itself.
	ownCluster bool
}

var scenarios = []scenario{
	{name: "Grant", run: grantAndBusy},
	{name: "Modes", run: modes},
	{name: "OncePer", run: oncePer},
	{name: "OnceFor", run: onceFor},
	{name: "OnceForOnOlderServers", run: onceForOnOlderServers, jsonOnly: true},
	{name: "QueueOrder", run: queueOrder},
	{name: "Vectors", run: followsVectors},
	{name: "SetOrder", run: setOrder},
	{name: "C16_EndedWaiterIsNeverGranted", run: endedWaiter},
	{name: "C25_NothingOutlivesRelease", run: nothingOutlivesRelease},
	{name: "C33_ReleaseFollowsWork", run: releaseFollowsWork},
	{name: "C42_ShortTimeoutsLeakNothing", run: shortTimeouts},

	{name: "LostReplies", run: lostReplies, jsonOnly: true},
	{name: "TransientFailures", run: transientAcquireFailures, jsonOnly: true},
	{name: "EndedGrantIsRequestedAgain", run: endedGrant, jsonOnly: true},
	{name: "LaneWaitsForCancel", run: laneWaitsForCancel, jsonOnly: true},
	{name: "C26_CancelAtEveryStep", run: cancelAtEveryStep, jsonOnly: true},
	{name: "C28_FailedReleaseIsRetried", run: failedRelease, jsonOnly: true},
	{name: "C29_OldReleaseSparesNewGrant", run: oldRelease, jsonOnly: true},
	{name: "C41_FailedWaitKeepsPlace", run: failedWait, jsonOnly: true},

	{name: "DeadlineCountsFromSend", run: deadlineCountsFromSend, jsonOnly: true},
	{name: "PauseOutlastsDeadline", run: pauseOutlastsDeadline, jsonOnly: true},
	{name: "C19_LostIsNotRenewed", run: lostIsNotRenewed, jsonOnly: true},
	{name: "MissedDeadlineKeepsLockDelay", run: missedDeadlineKeepsLockDelay, jsonOnly: true},
	{name: "C22_LossOnTime", run: lossOnTime, jsonOnly: true},
	{name: "C23_FailedKeepalivesAreRetried", run: failedKeepalives, jsonOnly: true},
	{name: "C30_LostKeepaliveReplies", run: lostKeepaliveReplies, jsonOnly: true},
	{name: "C31_LateReplyRevivesNothing", run: lateReply, jsonOnly: true},

	{name: "RevokeWaitsForHolder", run: revokeWaitsForHolder},
	{name: "RevokedWorkHasFailed", run: revokedWorkHasFailed, jsonOnly: true}, // in Go, only the caller reports a failure
	{name: "RevokeOfDeafHolder", run: revokeOfDeafHolder},
	{name: "RevokeAtOnce", run: revokeAtOnce},
	{name: "RevokeOvertakesGrant", run: revokeOvertakesGrant, jsonOnly: true},
	{name: "MaxHold", run: maxHold},
	{name: "ExpelledHolder", run: expelledHolder},

	{name: "Gates", run: gatesAreArmedInOrder},
	{name: "FailedArmRefundsPeriod", run: failedArmRefundsPeriod, jsonOnly: true},
	{name: "PausedHolder", run: pausedHolder},

	{name: "SilentFirstAddress", run: silentFirstAddress},
	{name: "KilledLeader", run: killedLeader, ownCluster: true},
	{name: "FrozenLeader", run: frozenLeader, ownCluster: true},
	{name: "Credentials", run: credentials, ownCluster: true},
}

func TestScenarios(t *testing.T) {
	for _, l := range languages {
		t.Run(l.name, func(t *testing.T) {
			t.Parallel()
			for _, c := range scenarios {
				if l.json || !c.jsonOnly {
					t.Run(c.name, func(t *testing.T) {
						t.Parallel()
						s := newStage(t, l)
						if !c.ownCluster {
							s.use(shared, "")
						}
						c.run(s)
						s.finish()
					})
				}
			}
		})
	}
}

// together starts a client in each language, and then runs f for all of them at once.
func together(t *testing.T, c *localcluster.Cluster, ttl time.Duration, f func(*actor)) {
	var starts, runs sync.WaitGroup
	starts.Add(len(languages))
	for _, l := range languages {
		runs.Go(func() {
			started := sync.OnceFunc(starts.Done)
			defer started()
			t.Run(l.name, func(t *testing.T) {
				s := newStage(t, l)
				s.use(c, "")
				a := s.start(ttl)
				started()
				starts.Wait()
				f(a)
				s.finish()
			})
		})
	}
	runs.Wait()
}
