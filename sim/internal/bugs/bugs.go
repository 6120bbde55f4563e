//go:build planted

// Package bugs lists the planted bugs, and tests that the checkers catch each. The bugs
// themselves are in the code that they break, behind planted.On.
package bugs

import "holdfast/sim/internal/spec"

// A bug removes or weakens a rule.
type bug struct {
	name string // the protocol rule or invariant (I…) that it breaks, and how
	what string // description
	// within is the number of seeds in which it must be caught.
	within int
	// focus, if not nil, changes sizes and rates so that the rule matters more often.
	focus func(*spec.Setup)
	// quick bugs are planted in every run of the tests.
	quick bool
	// focusText describes focus.
	focusText string
}

// caught are the bugs that the checkers must catch, in the order of their rules.
var caught = []bug{
	{name: "A1-token-of-its-own", what: "each reader's token is its own number, not its run's", within: 20, quick: true},
	{name: "A1-release-by-lock", what: "a release that names an old grant frees the new one of the same lock", within: 20, focus: often(spec.Duplicate, spec.RepeatCall), focusText: "calls that arrive twice"},
	{name: "A2-counter-restarts", what: "the counter restarts when a lock is dropped", within: 20},
	{name: "A3-bare-number", what: "a gate checks only a token's number", within: 20, focus: often(spec.Backup, spec.Copy), focusText: "copies of the service"},
	{name: "A4-nothing-above", what: "a restore begins above the backup, and not above what was minted since", within: 20, focus: often(spec.Backup, spec.Restore), focusText: "restores"},
	{name: "A5-slot-taken", what: "every permit is slot 0", within: 50, focus: manyLocks, focusText: "many locks"},
	{name: "A6-value-outlives-its-grant", what: "a value that came with a grant stays when that ends", within: 20},
	{name: "A6-stale-token-taken", what: "a value is put under an old token", within: 50, focus: zombies, focusText: "paused writes"},
	{name: "A6-deleted-while-held", what: "a lock is deleted while it is used", within: 20},
	{name: "I2-writer-joins-readers", what: "a writer is granted beside readers", within: 20},
	{name: "I3-waiter-outlives-its-session", what: "the end of a session leaves its waits in the queues", within: 20},
	{name: "I4-not-handed-on", what: "a release does not grant the head of the queue", within: 20},
	{name: "I5-last-first", what: "the last of a queue is granted first", within: 20, quick: true},
	{name: "I5-reader-overtakes", what: "a reader joins readers in spite of a writer who waits", within: 20},
	{name: "B1-own-term-only", what: "a new leader passes over what its predecessor proposed", within: 20, quick: true, focus: often(spec.Flap, spec.Crash), focusText: "flaps and crashes"},
	{name: "B2-clock-of-its-own", what: "a leader's clock starts at its uptime", within: 20},
	{name: "B2-not-the-maximum", what: "the log's clock is that of the latest header", within: 20, quick: true},
	{name: "B3-memory-kept", what: "keepalive times survive a loss of leadership", within: 100},
	{name: "B3-leads-before-it-applied", what: "a leader serves as soon as it is elected", within: 20, focus: all(multiServer, often(spec.Flap, spec.Kill)), focusText: "flaps, servers that die"},
	{name: "B4-any-since", what: "an expiry ends whatever session it names", within: 100},
	{name: "B4-no-suspicion", what: "nothing is logged of a silent session before its expiry", within: 20, focus: flaps, focusText: "flaps"},
	{name: "B5-no-clear", what: "a suspected session's keepalive is answered like any other", within: 20, quick: true},
	{name: "B5-in-flight-forgotten", what: "only suspicions that are applied count", within: 100, focus: silences, focusText: "slow disks, clients that fall silent"},
	{name: "B5-no-confirmation", what: "keepalives are answered by a leader that only believes to lead", within: 100, focus: leaseReads, focusText: "partitions, transfers"},
	{name: "B6-half-only", what: "sessions that this leader never heard get T/2 too", within: 20, focus: flaps, focusText: "flaps"},
	{name: "B6-no-ticks", what: "no clock is logged", within: 100, focus: flaps, focusText: "flaps"},
	{name: "B8-no-delay-after-expiry", what: "no lock-delay follows an expiry", within: 100, focus: all(manyLocks, often(spec.Restart)), focusText: "many locks, clients that die"},
	{name: "B8-no-delay-after-revoke", what: "no lock-delay follows a revoke", within: 50, focus: often(spec.RevokeNow, spec.RevokeAsk), focusText: "revokes"},
	{name: "B8-ends-forgotten", what: "no grant is revoked at its maximum hold", within: 100, focus: manyLocks, focusText: "many locks"},
	{name: "B9-stalls-count", what: "the clock runs on over a stall", within: 20, focus: stalls, focusText: "paused servers"},
	{name: "B9-expiry-at-once", what: "what is due after a stall is done before connections are read", within: 50, focus: stalls, focusText: "paused servers"},
	{name: "B9-a-stall-is-silence", what: "both: a stall counts, and expiries follow it at once", within: 20, focus: stalls, focusText: "paused servers"},
	{name: "B9-hold-without-limit", what: "expiry waits for a drain that recurring pauses keep restarting", within: 20, quick: true, focus: only(spec.Stutter, spec.Restart), focusText: "recurring pauses, clients that die"},
	{name: "B9-keeps-its-office", what: "a mostly paused leader keeps its role", within: 20, focus: rareStutters, focusText: "servers that run in short bursts"},
	{name: "B10-from-answer", what: "the client's lease counts from the answer's arrival", within: 100, focus: lateAnswers, focusText: "late messages, clients that fall silent"},
	{name: "B10-no-margin", what: "the client's lease has no margin", within: 50, focus: all(skewed, often(spec.CutClient)), focusText: "clocks that differ by 9 %, clients cut off"},
	{name: "B10-clock-stops-in-sleep", what: "the client's clock stops while its machine sleeps", within: 20, focus: all(boundedSkew, often(spec.Sleep)), focusText: "machines that sleep"},
	{name: "B10-late-answer-revives", what: "the client accepts a response before checking its deadline", within: 100, focus: revivals, focusText: "slow links, paused clients"},
	{name: "B11-freed-at-once", what: "a revoked grant is freed without waiting for T", within: 20, focus: often(spec.RevokeAsk, spec.CutClient), focusText: "polite revokes"},
	{name: "B11-in-flight-forgotten", what: "a keepalive is answered though a revoke is in flight", within: 20, focus: politeRevokes, focusText: "many polite revokes, slow disks, paused clients"},
	{name: "B11-holder-goes-on", what: "a holder ignores a polite revoke", within: 100, focus: politeRevokes, focusText: "many polite revokes, slow disks, paused clients"},
	{name: "B11-no-burn", what: "an immediate revoke issues no revocation token", within: 20, quick: true, focus: often(spec.RevokeNow), focusText: "immediate revokes"},
	{name: "B11-not-sealed", what: "readers join a run of which a grant was revoked", within: 50, focus: manyRevokes, focusText: "many revokes"},
	{name: "B11-sealed-run-joined", what: "a revoked generation is marked, but the mark is ignored", within: 100, focus: manyRevokes, focusText: "many revokes"},
	{name: "B12-opens-anew", what: "each open starts a session", within: 20, quick: true},
	{name: "B12-found-is-not-heard", what: "an open that finds its session does not keep it alive", within: 50, focus: often(spec.LoseCall, spec.CutClient), focusText: "lost calls, clients cut off"},
	{name: "B13-open-after-the-grant", what: "once-per does not close the lock at the grant", within: 20, focus: manyLocks, focusText: "many locks"},
	{name: "B13-failure-closes", what: "a failed run closes the lock in spite of retry-failed", within: 50, focus: manyLocks, focusText: "many locks"},
	{name: "B13-from-the-end", what: "the period counts from the end of a run", within: 20, focus: manyLocks, focusText: "many locks"},
	{name: "B14-waiter-runs-again", what: "a waiter runs a key that has just run", within: 20, quick: true, focus: jobs, focusText: "jobs"},
	{name: "B14-failure-succeeds", what: "a failed run is recorded as a success", within: 20, quick: true, focus: jobs, focusText: "jobs"},
	{name: "B14-lost-run-succeeds", what: "a run that lost its lease is recorded as a success", within: 20, quick: true, focus: all(jobs, often(spec.Restart)), focusText: "jobs, clients that die"},
	{name: "B14-cancel-uses-the-key", what: "a run that was cancelled as it was granted uses up its key", within: 20, quick: true, focus: jobs, focusText: "jobs"},
	{name: "B14-forgotten-early", what: "runs are forgotten together with the first that is due", within: 20, quick: true, focus: jobs, focusText: "jobs"},
	{name: "B14-never-forgotten", what: "no run is forgotten", within: 20, focus: jobs, focusText: "jobs"},
	{name: "B15-old-ttl-kept", what: "the leader expires an extended session by its old TTL", within: 20, quick: true, focus: all(jobs, often(spec.Restart, spec.CutClient)), focusText: "jobs, clients that fall silent"},
	{name: "C1-copy-executed", what: "a copy of a request is executed again", within: 20, quick: true, focus: often(spec.Duplicate, spec.RepeatCall), focusText: "calls that arrive twice"},
	{name: "C1-late-copy-executed", what: "a request below its lane's last is executed", within: 50, focus: often(spec.Duplicate, spec.RepeatCall), focusText: "calls that arrive twice"},
	{name: "C1-names-not-compared", what: "another request under a used name gets the answer of the first", within: 50, focus: often(spec.Clone), focusText: "cloned clients"},
	{name: "C2-unseen-not-recorded", what: "a cancel of what was not seen leaves no trace", within: 50, focus: often(spec.Delay, spec.Drop, spec.LoseCall), focusText: "late and lost calls"},
	{name: "C2-granted-stays", what: "a cancel of what was granted keeps the grant", within: 20},
	{name: "C2-cancel-not-sent", what: "an abandoned acquire is not cancelled", within: 20},
	{name: "C2-acts-on-a-late-grant", what: "a grant that comes after the cancel was sent is used", within: 20, focus: impatient, focusText: "slow links, overload"},
	{name: "C3-release-not-repeated", what: "a release without an answer is taken as done", within: 20, focus: often(spec.Drop, spec.LoseCall), focusText: "lost calls"},
	{name: "C4-unknown-is-no", what: "an acquire that was appended and not applied is answered no", within: 100, focus: all(multiServer, often(spec.Flap, spec.Crash, spec.Kill, spec.Transfer)), focusText: "flaps and crashes"},
	{name: "C5-follower-vouches", what: "a follower answers a keepalive by what it has applied", within: 50, focus: multiServer, focusText: "more than one server"},
	{name: "C5-passed-on-again", what: "a forwarded call is forwarded again", within: 50, focus: all(multiServer, often(spec.Flap, spec.Transfer)), focusText: "flaps, transfers"},
	{name: "D1-grant-before-commit", what: "a grant is returned before its entry is committed", within: 20, quick: true},
	{name: "D1-append-before-sync", what: "an append is acknowledged before it is durable", within: 100, focus: often(spec.Crash, spec.CrashAll), focusText: "crashes"},
	{name: "D1-vote-not-stored", what: "a vote is answered and not written", within: 100, focus: forgottenVotes, focusText: "crashes, flaps, late messages"},
	{name: "D2-speaks-on", what: "a node whose disk hangs keeps sending", within: 20, focus: all(multiServer, often(spec.DiskHang)), focusText: "disks that hang"},
	{name: "D3-error-ignored", what: "a write that failed counts as done", within: 20, focus: often(spec.DiskError, spec.Crash), focusText: "disk errors"},
	{name: "D3-no-renewal", what: "a start trusts what it reads, also what no sync returned for", within: 50, focus: often(spec.DiskError, spec.Crash, spec.Kill), focusText: "disk errors, crashes"},
	{name: "D3-no-watermark", what: "a node goes on until its disk is full", within: 20, focus: all(multiServer, often(spec.DiskFull)), focusText: "disks without space"},
	{name: "D3-no-compaction", what: "a node that is short of space waits for its next regular snapshot", within: 20, quick: true, focus: smallVolumes, focusText: "small volumes"},
	{name: "D4-snapshot-beside-the-log", what: "a snapshot does not wait for the batches before it", within: 100, focus: often(spec.DiskSlow, spec.Crash), focusText: "slow disks, crashes"},
	{name: "D4-log-cut-first", what: "the log is cut before its snapshot is durable", within: 100, focus: all(snapshots, often(spec.DiskSlow, spec.Crash)), focusText: "slow disks, crashes"},
	{name: "D5-tree-shared", what: "a snapshot shares the lanes with the state that goes on", within: 20, quick: true, focus: snapshots, focusText: "snapshots every 20 entries"},
	{name: "D5-changed-in-place", what: "a value in a tree is changed", within: 20, focus: snapshots, focusText: "snapshots every 20 entries"},
	{name: "D6-no-report", what: "raft is not told how a snapshot's transfer ended", within: 200, focus: all(multiServer, snapshots, often(spec.Crash, spec.Partition, spec.Drop)), focusText: "snapshots to members that lag"},
	{name: "D7-no-handshake", what: "a member accepts messages without a handshake", within: 50, focus: all(multiServer, often(spec.Backup, spec.Restore)), focusText: "restores"},
	{name: "D7-wiped-keeps-its-id", what: "a machine without its data comes back under its old ID", within: 20, focus: often(spec.Wipe, spec.Crash, spec.Kill), focusText: "wiped machines, crashes"},
	{name: "D8-no-lanes", what: "a snapshot misses what the lanes remember", within: 50, focus: all(snapshots, often(spec.Crash, spec.Duplicate)), focusText: "restarts, duplicates"},
	{name: "D8-no-suspicions", what: "a snapshot misses suspicions", within: 20, quick: true, focus: all(snapshots, often(spec.Crash, spec.Restart)), focusText: "restarts"},
	{name: "D8-no-closings", what: "a snapshot misses closings", within: 20, focus: all(snapshots, often(spec.Crash)), focusText: "restarts"},
	{name: "D8-no-runs", what: "a snapshot misses all but the newest run of a lock", within: 20, focus: all(jobs, snapshots, often(spec.Crash)), focusText: "jobs, restarts"},
	{name: "D8-no-events", what: "a snapshot misses the events", within: 20, focus: all(snapshots, often(spec.Crash)), focusText: "restarts"},
	{name: "D8-no-clock", what: "a snapshot misses the log's clock", within: 20, focus: all(snapshots, often(spec.Crash)), focusText: "restarts"},
	{name: "D8-no-mark-clock", what: "a snapshot misses when a grant was revoked", within: 20, focus: all(snapshots, often(spec.Crash, spec.RevokeAsk)), focusText: "restarts, polite revokes"},
	{name: "D8-work-without-bound", what: "an entry ends as much as there is to end", within: 100, focus: manyEnds, focusText: "overload, clients that die together"},
	{name: "D10-no-early-election", what: "followers wait for the election timeout after the leader's process ends", within: 40, focus: killedLeaders, focusText: "killed leaders"},
	{name: "D10-no-pre-vote", what: "a follower that loses its connection campaigns without a pre-vote", within: 40, focus: killedLeaders, focusText: "killed leaders"},
	{name: "D10-no-tie-break", what: "candidates in an early election support each other", within: 40, focus: killedLeaders, focusText: "killed leaders"},
	{name: "D10-request-not-repeated", what: "the best candidate does not repeat a request that came too early", within: 40, focus: killedLeaders, focusText: "killed leaders"},
	{name: "D9-raft-has-no-entries", what: "raft's own entries are treated as commands", within: 20},
	{name: "D9-unknown-skipped", what: "a command that a release does not know is skipped there", within: 20, focus: oldReleases, focusText: "servers of two releases, revokes"},
	{name: "I9-proposed-too-soon", what: "a command is proposed before all members know it", within: 20, focus: oldReleases, focusText: "servers of two releases, revokes"},
	{name: "I9-raised-too-soon", what: "the cluster version is raised before each member has said what it knows", within: 50, focus: oldReleases, focusText: "servers of two releases, revokes"},
	{name: "E1-check-then-write", what: "a gate checks, and writes a moment later", within: 20, quick: true},
	{name: "E1-arm-past-a-write", what: "a gate is armed while an older write is under way", within: 50, focus: pastWrites, focusText: "paused writes, immediate revokes"},
	{name: "E2-no-gate", what: "a lower token is accepted", within: 20, focus: zombies, focusText: "paused writes"},
	{name: "E2-mark-falls", what: "the mark falls when its holder releases", within: 20, focus: zombies, focusText: "paused writes"},
	{name: "E3-not-armed", what: "a gate is not armed before it is read", within: 20, focus: zombies, focusText: "paused writes"},
	{name: "E3-arm-after-read", what: "a gate is read, and then armed", within: 100, focus: zombies, focusText: "paused writes"},
	{name: "E4-old-marks-dropped", what: "a gate that is moved forgets the marks of the domain that it leaves", within: 20, focus: often(spec.Backup, spec.Copy), focusText: "gates that are moved"},
	{name: "E5-door-held", what: "a paused writer blocks the gate without limit", within: 20, focus: zombies, focusText: "paused writes"},
	{name: "K2-write-resubmitted", what: "a key write with an unknown outcome is sent again", within: 20, quick: true, focus: all(keyWorkload, multiServer, only(spec.Flap, spec.DiskSlow, spec.SlowLink)), focusText: "key clients, leader changes, slow disks and links"},
	{name: "K3-early-progress", what: "a watch reports the store's revision instead of its own", within: 20, quick: true, focus: keyWorkload, focusText: "key clients"},
	{name: "K4-token-for-waiter", what: "a waiter in a key queue gets a token", within: 20, quick: true, focus: keyWorkload, focusText: "key clients"},
}

// missed are the bugs that random simulation does not catch. docs/testing.md gives the reason and
// the test that covers each.
var missed = []bug{
	{name: "B8-reopens-any", what: "a reopen opens whichever closing there is", within: 25, focus: reopens, focusText: "many closings, a slow disk, immediate revokes"},
	{name: "B6-coarse-ticks", what: "the clock is logged every T/8", within: 25, focus: flaps, focusText: "flaps"},
	{name: "B15-suspicion-stays", what: "an extension leaves the session suspected", within: 25, focus: all(jobs, lateAnswers), focusText: "jobs, late messages"},
	{name: "C4-read-asked-once", what: "a read index without an answer is not asked again", within: 25, focus: often(spec.Drop, spec.Flap), focusText: "lost messages"},
}
