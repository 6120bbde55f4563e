//go:build integration && linux

package conformance

import (
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"holdfast/internal/harness/localcluster"
)

// A scenario is a test that every client must pass. Codes such as C16 refer to
// internal/testkit/casebook.md.
type scenario struct {
	name string
	run  func(*stage)
	// jsonOnly is set if the scenario needs the proxy.
	jsonOnly bool
	// ownCluster is set if the scenario starts its cluster itself.
	ownCluster bool
	// alone is set if the scenario uses nothing but one adapter, and so suits a test double.
	alone bool
	// scheduling is set if the result depends on how calls are ordered, cancelled or delayed
	// between the API and the transport. Only such scenarios run a second API on the fallback.
	scheduling bool
	// only lists the clients that it applies to, by the start of their names. Nil means all.
	only []string
}

func (c scenario) appliesTo(l language) bool {
	client, _, _ := strings.Cut(l.name, "-")
	if c.only != nil && !slices.Contains(c.only, client) {
		return false
	}
	if l.secondAPI && l.unary {
		return c.scheduling
	}
	return (l.json || !c.jsonOnly) && (c.alone || !l.double)
}

var scenarios = []scenario{
	{name: "Grant", run: grantAndBusy, scheduling: true},
	{name: "Modes", run: modes, alone: true},
	{name: "ValueAndLockDelay", run: valueAndLockDelay},
	{name: "OtherLimit", run: otherLimit, alone: true},
	{name: "OtherLimitOnAnOlderCluster", run: otherLimitOnAnOlderCluster, jsonOnly: true},
	{name: "OncePer", run: oncePer, alone: true},
	{name: "OnceFor", run: onceFor},
	{name: "TooOldServer", run: tooOldServer, jsonOnly: true, only: []string{"python", "node"}},
	{name: "ForgottenKeys", run: forgottenKeys, jsonOnly: true},
	{name: "QueueOrder", run: queueOrder, scheduling: true},
	{name: "Vectors", run: followsVectors},
	{name: "SetOrder", run: setOrder},
	{name: "C16_EndedWaiterIsNeverGranted", run: endedWaiter},
	{name: "C25_NothingOutlivesRelease", run: nothingOutlivesRelease, scheduling: true},
	{name: "C33_ReleaseFollowsWork", run: releaseFollowsWork},
	{name: "C42_ShortTimeoutsLeakNothing", run: shortTimeouts, scheduling: true},

	{name: "LostReplies", run: lostReplies, jsonOnly: true},
	{name: "TransientFailures", run: transientAcquireFailures, jsonOnly: true},
	{name: "EndedGrantIsRequestedAgain", run: endedGrant, jsonOnly: true},
	{name: "LaneWaitsForCancel", run: laneWaitsForCancel, jsonOnly: true, scheduling: true},
	{name: "C26_CancelAtEveryStep", run: cancelAtEveryStep, jsonOnly: true, scheduling: true},
	{name: "C26_FailedCancelIsRetried", run: failedCancel, jsonOnly: true},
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
	{name: "ReadersOfOneClient", run: readersOfOneClient},
	{name: "ExpelledHolder", run: expelledHolder},

	{name: "Gates", run: gatesAreArmedInOrder},
	{name: "FailedArmRefundsPeriod", run: failedArmRefundsPeriod},
	{name: "PausedHolder", run: pausedHolder},

	{name: "SilentFirstAddress", run: silentFirstAddress},
	{name: "KilledLeader", run: killedLeader, ownCluster: true},
	{name: "FrozenLeader", run: frozenLeader, ownCluster: true},
	{name: "Credentials", run: credentials, ownCluster: true},

	{name: "Alone_QueueAndInspect", run: queueAndInspect, jsonOnly: true, alone: true},
	{name: "Alone_OnceFor", run: onceForAlone, alone: true},
	{name: "Alone_Loss", run: lossAlone, jsonOnly: true, alone: true},
	{name: "Alone_Campaign", run: campaignAlone, jsonOnly: true, alone: true},

	// The session rules of docs/internals/protocol.md.
	// The Go client's tests for those that need the
	// proxy are in engine/cluster.
	{name: "S1_BusyApplication", run: busyApplication, jsonOnly: true, scheduling: true},
	{name: "S2_ReplacedMembers", run: replacedMembers, ownCluster: true},
	{name: "S2_ForeignServer", run: foreignServer, jsonOnly: true, ownCluster: true},
	{name: "S2_PinnedDomain", run: pinnedDomain},
	{name: "S2_DNSOutage", run: dnsOutage, jsonOnly: true, ownCluster: true},
	{name: "S2_EveryAddressOfAName", run: everyAddressOfAName, jsonOnly: true},
	{name: "S3_FrozenMemberAndLongTTL", run: frozenMemberAndLongTTL, ownCluster: true},
	{name: "S3_SlowThenFrozenLeader", run: slowThenFrozenLeader, ownCluster: true},
	{name: "S3_SilentConnection", run: silentConnection, jsonOnly: true},
	{name: "S3_TimeoutsGrow", run: timeoutsGrow, jsonOnly: true},
	{name: "S4_Burst", run: burst, alone: true, scheduling: true},
	{name: "S5_GrantBelongsToItsHandle", run: grantBelongsToItsHandle, jsonOnly: true, alone: true},
	{name: "S6_UnconfirmedWaitIsNotBusy", run: unconfirmedWait, jsonOnly: true, scheduling: true},
	{name: "S6_UnseenGrantUsesNothing", run: unseenGrant, jsonOnly: true, scheduling: true},
	{name: "S6_KilledWaiterUsesNoKey", run: killedWaiter},
	{name: "S6_LossDuringArmingUsesNoKey", run: lossDuringArming},
	{name: "S6_FailedConfirmation", run: failedConfirmation, jsonOnly: true},
	{name: "S6_DamagedConfirmation", run: damagedConfirmation, jsonOnly: true},
	{name: "S6_LateConfirmationStartsNothing", run: lateConfirmation, jsonOnly: true},
	{name: "S6_ConfirmationToAnOlderCluster", run: confirmationToAnOlderCluster, jsonOnly: true},
	{name: "S7_ReleaseFindsTheLoss", run: releaseFindsTheLoss, jsonOnly: true},
	{name: "S7_LossOfAHandleIsReported", run: lossOfAHandle, jsonOnly: true},
	{name: "S8_DroppedGrant", run: droppedGrant, jsonOnly: true},
	{name: "S9_CloseWaitsForBlocks", run: closeWaitsForBlocks, jsonOnly: true, scheduling: true},
	{name: "S9_CloseDuringConfirmation", run: closeDuringConfirmation, jsonOnly: true},
	{name: "S9_CloseIsBounded", run: closeIsBounded, jsonOnly: true, scheduling: true},
	{name: "S9_WorkOutlastsClose", run: workOutlastsClose},
	{name: "S9_GrantOutlastsClose", run: grantOutlastsClose},
	{name: "S10_CloseAwaitsAnOutcome", run: closeAwaitsAnOutcome, jsonOnly: true},
	{name: "S12_NoLeader", run: connectionsWithoutLeader, ownCluster: true},
	{name: "S12_SlowHandshakes", run: slowHandshakes, ownCluster: true},
}

func TestScenarios(t *testing.T) {
	for _, l := range variants() {
		t.Run(l.name, func(t *testing.T) {
			t.Parallel()
			for _, c := range scenarios {
				if c.appliesTo(l) {
					t.Run(c.name, func(t *testing.T) {
						t.Parallel()
						s := newStage(t, l)
						if !c.ownCluster && !l.double {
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

// together starts a client in each of the languages, and then runs f for all of them at once.
func together(t *testing.T, languages []language, c *localcluster.Cluster, ttl time.Duration, f func(*actor)) {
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
