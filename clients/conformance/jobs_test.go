//go:build integration && linux

package conformance

import (
	"cmp"
	"regexp"
	"sync"
	"testing"
	"time"

	"holdfast/engine/cluster"
)

// An ending is what the work of a job really does.
type ending int

const (
	returns     ending = iota
	raises             // fails with an error of its own
	isSignalled        // its process gets a SIGTERM that the application does not handle
	exits              // ends its process halfway, with status 0 where it can
	shutsDown          // returns after a graceful shutdown has begun
	stopsOnLoss        // goes on until it is told of a loss
	neverStarts
)

// A jobCase compares what the work did, what its caller was told and what the service recorded.
type jobCase struct {
	name  string
	work  ending
	ttl   time.Duration // default: jobTTL
	fault func(*jobService)
	// told matches "ok", "skipped", "died", or "error: " with the error's name and text.
	told string
	// recorded matches the outcome of the run, or "none".
	recorded string
}

// jobTTL outlasts the outage of withoutQuorum on a busy machine.
const jobTTL = 2 * time.Minute

// The slowest cases come first.
var jobCases = []jobCase{
	// A holder used to work beside its successor until its lease ended.
	{name: "Restore", work: stopsOnLoss, ttl: 5 * time.Minute, fault: restored, told: "error: LockLost.*", recorded: "lost"},
	// Clients used to give up on the release, and ended the session instead.
	{name: "NoQuorum", work: returns, fault: withoutQuorum(25 * time.Second), told: "ok", recorded: "succeeded"},
	{name: "NoQuorumForTheLease", work: returns, ttl: shortTTL, fault: withoutQuorum(patience), told: "error: (LockLost|.*" + unrecorded + ").*", recorded: "lost"},
	{name: "RestoredCopy", work: returns, ttl: longTTL, fault: copyReplacesLeader, told: "ok", recorded: "succeeded"},
	{name: "NewLeader", work: raises, fault: leaderDies, told: "error: WorkFailed.*", recorded: "failed"},
	{name: "Overload", work: returns, fault: overloaded, told: "ok", recorded: "succeeded"},
	// holdfast run used to report a full quota as a conflict.
	{name: "FullQuota", work: neverStarts, fault: fullQuota, told: "error: .*quota.*", recorded: "none"},
	{name: "Signal", work: isSignalled, ttl: shortTTL, told: "died|error: .*", recorded: "failed|lost"},
	// Python used to record sys.exit(0) as a success.
	{name: "Exit", work: exits, ttl: shortTTL, told: "died|error: .*", recorded: "failed|lost"},
	// Closing a client used to mark its running work as lost at once.
	{name: "Shutdown", work: shutsDown, told: "ok", recorded: "succeeded"},
	{name: "Revoke", work: stopsOnLoss, ttl: longTTL, fault: revoked, told: "error: LockLost.*", recorded: "lost"},
	{name: "Return", work: returns, told: "ok", recorded: "succeeded"},
}

// TestJobs runs each case with holdfast run and with every client. They share the case's
// service, so its fault happens once, while the work of all of them is running.
func TestJobs(t *testing.T) {
	t.Parallel()
	for _, c := range jobCases {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			service := newJobService(t, c.fault)
			var callers sync.WaitGroup
			service.starting.Add(len(jobCallers))
			service.ending.Add(len(jobCallers))
			for _, l := range jobCallers {
				callers.Go(func() {
					started, ended := sync.OnceFunc(service.starting.Done), sync.OnceFunc(service.ending.Done)
					defer ended()
					defer started()
					t.Run(l.name, func(t *testing.T) { c.run(newStage(t, l), service, started, ended) })
				})
			}
			defer callers.Wait()
			service.injectFault()
		})
	}
}

func (c jobCase) run(s *stage, service *jobService, started, ended func()) {
	s.lock = service.lock + "/" + s.language.name
	job := startJob(s, cmp.Or(c.ttl, jobTTL), c.work, service.env)
	started()
	<-service.damaged
	began := time.Now()
	told := job.end()
	s.Logf("after %v, the caller was told %q", time.Since(began).Round(time.Millisecond), told)
	ended()
	<-service.repaired

	s.rival = service.rival
	recorded := "none"
	s.until("the run to end", func() bool {
		for _, run := range s.get(s.lock).Runs {
			recorded = run.Outcome
		}
		return recorded != cluster.RunRunning
	})
	if !matches(c.told, told) || !matches(c.recorded, recorded) {
		s.Errorf("told %q and recorded %q, want %q and %q", told, recorded, c.told, c.recorded)
	}
}

func matches(pattern, text string) bool {
	return regexp.MustCompile("(?s)^(" + pattern + ")$").MatchString(text)
}
