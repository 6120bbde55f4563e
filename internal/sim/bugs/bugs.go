//go:build planted

// Package bugs tests that the simulator's checkers catch the bugs of internal/testkit/planted/table.
package bugs

import "holdfast/internal/sim/spec"

const (
	defaultSeeds = 20
	batchRuns    = 2000 // about a minute of CPU time
)

// A search says how the simulator looks for a bug.
type search struct {
	// within is the number of seeds in which the bug must be caught. Zero means defaultSeeds.
	within int
	// focus, if not nil, changes sizes and rates so that the rule matters more often.
	focus func(*spec.Setup)
	// batch makes the search run the worlds and storms of "holdfast sim --seeds", up to batchRuns of them.
	batch bool
	// quick searches are part of make test-integration.
	quick bool
}

// searches has an entry for each bug that needs more than the zero search.
var searches = map[string]search{
	"A1-token-of-its-own":  {quick: true},
	"A1-release-by-lock":   {focus: often(spec.Duplicate, spec.RepeatCall)},
	"A3-bare-number":       {focus: often(spec.Backup, spec.Copy)},
	"A4-nothing-above":     {focus: often(spec.Backup, spec.Restore)},
	"A5-slot-taken":        {within: 50, focus: manyLocks},
	"A5-limits-meet":       {within: 50, focus: twoLimits},
	"A5-old-limit-stays":   {within: 50, focus: twoLimits},
	"A6-stale-token-taken": {within: 50, focus: zombies},

	"I5-last-first": {quick: true},

	"B1-own-term-only":             {quick: true, focus: often(spec.Flap, spec.Crash)},
	"B2-not-the-maximum":           {quick: true},
	"B3-memory-kept":               {within: 100},
	"B3-leads-before-it-applied":   {focus: all(multiServer, often(spec.Flap, spec.Kill))},
	"B4-any-since":                 {within: 100},
	"B4-no-suspicion":              {focus: flaps},
	"B5-no-clear":                  {quick: true},
	"B5-in-flight-forgotten":       {within: 100, focus: silences},
	"B5-no-confirmation":           {within: 100, focus: leaseReads},
	"B5-pause-shares-the-last":     {quick: true},
	"B6-half-only":                 {focus: flaps},
	"B6-no-ticks":                  {within: 100, focus: flaps},
	"B8-no-delay-after-expiry":     {within: 100, focus: all(manyLocks, often(spec.Restart))},
	"B8-no-delay-after-revoke":     {within: 50, focus: often(spec.RevokeNow, spec.RevokeAsk)},
	"B8-ends-forgotten":            {within: 100, focus: manyLocks},
	"B9-stalls-count":              {focus: stalls},
	"B9-expiry-at-once":            {within: 50, focus: stalls},
	"B9-a-stall-is-silence":        {focus: stalls},
	"B9-hold-without-limit":        {quick: true, focus: only(spec.Stutter, spec.Restart)},
	"B9-keeps-its-office":          {focus: rareStutters},
	"B10-from-answer":              {within: 100, focus: lateAnswers},
	"B10-no-margin":                {within: 50, focus: all(skewed, often(spec.CutClient))},
	"B10-clock-stops-in-sleep":     {focus: all(boundedSkew, often(spec.Sleep))},
	"B10-late-answer-revives":      {within: 100, focus: revivals},
	"B11-freed-at-once":            {focus: often(spec.RevokeAsk, spec.CutClient)},
	"B11-in-flight-forgotten":      {focus: politeRevokes},
	"B11-holder-goes-on":           {within: 100, focus: politeRevokes},
	"B11-no-burn":                  {quick: true, focus: often(spec.RevokeNow)},
	"B11-not-sealed":               {within: 50, focus: manyRevokes},
	"B11-sealed-run-joined":        {within: 100, focus: manyRevokes},
	"B12-opens-anew":               {quick: true},
	"B12-found-is-not-heard":       {within: 50, focus: often(spec.LoseCall, spec.CutClient)},
	"B13-open-after-the-grant":     {focus: manyLocks},
	"B13-failure-closes":           {within: 50, focus: manyLocks},
	"B13-from-the-end":             {focus: manyLocks},
	"B14-waiter-runs-again":        {quick: true, focus: jobs},
	"B14-failure-succeeds":         {quick: true, focus: jobs},
	"B14-lost-run-succeeds":        {quick: true, focus: all(jobs, often(spec.Restart))},
	"B14-cancel-uses-the-key":      {quick: true, focus: jobs},
	"B14-unconfirmed-uses-the-key": {focus: all(jobs, confirms, often(spec.Restart))},
	"B14-confirmation-is-lost":     {focus: all(jobs, confirms)},
	"B14-forgotten-early":          {quick: true, focus: jobs},
	"B14-never-forgotten":          {focus: jobs},
	"B15-old-ttl-kept":             {quick: true, focus: all(jobs, often(spec.Restart, spec.CutClient))},
	"B15-suspicion-stays":          {within: 50, focus: all(jobs, lostKeepalives)},

	"C1-copy-executed":                {quick: true, focus: often(spec.Duplicate, spec.RepeatCall)},
	"C1-late-copy-executed":           {within: 50, focus: often(spec.Duplicate, spec.RepeatCall)},
	"C1-names-not-compared":           {within: 50, focus: often(spec.Clone)},
	"C2-unseen-not-recorded":          {within: 50, focus: often(spec.Delay, spec.Drop, spec.LoseCall)},
	"C2-acts-on-a-late-grant":         {focus: impatient},
	"C2-copy-reports-withdrawn-grant": {batch: true},
	"C2-timeout-cancels-any-copy":     {quick: true, batch: true},
	"C3-release-not-repeated":         {focus: often(spec.Drop, spec.LoseCall)},
	"C4-unknown-is-no":                {within: 100, focus: all(multiServer, often(spec.Flap, spec.Crash, spec.Kill, spec.Transfer))},
	"C5-follower-vouches":             {within: 50, focus: multiServer},
	"C5-passed-on-again":              {within: 50, focus: all(multiServer, often(spec.Flap, spec.Transfer))},

	"D1-grant-before-commit":     {quick: true},
	"D1-append-before-sync":      {within: 100, focus: often(spec.Crash, spec.CrashAll)},
	"D1-leader-before-sync":      {quick: true, batch: true},
	"D1-request-before-sync":     {quick: true, batch: true},
	"D1-vote-not-stored":         {within: 100, focus: forgottenVotes},
	"D2-speaks-on":               {focus: all(multiServer, often(spec.DiskHang))},
	"D3-error-ignored":           {focus: often(spec.DiskError, spec.Crash)},
	"D3-no-renewal":              {within: 50, focus: often(spec.DiskError, spec.Crash, spec.Kill)},
	"D3-no-watermark":            {focus: all(multiServer, often(spec.DiskFull))},
	"D3-no-compaction":           {quick: true, focus: smallVolumes},
	"D4-snapshot-beside-the-log": {within: 100, focus: often(spec.DiskSlow, spec.Crash)},
	"D4-log-cut-first":           {within: 100, focus: all(snapshots, often(spec.DiskSlow, spec.Crash))},
	"D4-old-voters":              {batch: true},
	"D5-tree-shared":             {quick: true, focus: snapshots},
	"D5-changed-in-place":        {focus: snapshots},
	"D6-no-report":               {within: 200, focus: all(multiServer, snapshots, often(spec.Crash, spec.Partition, spec.Drop))},
	"D7-no-handshake":            {within: 50, focus: all(multiServer, often(spec.Backup, spec.Restore))},
	"D7-wiped-keeps-its-id":      {focus: often(spec.Wipe, spec.Crash, spec.Kill)},
	"D8-no-lanes":                {within: 50, focus: all(snapshots, often(spec.Crash, spec.Duplicate))},
	"D8-no-suspicions":           {quick: true, focus: all(snapshots, often(spec.Crash, spec.Restart))},
	"D8-no-closings":             {focus: all(snapshots, often(spec.Crash))},
	"D8-no-runs":                 {focus: all(jobs, snapshots, often(spec.Crash))},
	"D8-no-events":               {focus: all(snapshots, often(spec.Crash))},
	"D8-no-clock":                {focus: all(snapshots, often(spec.Crash))},
	"D8-no-mark-clock":           {focus: all(snapshots, often(spec.Crash, spec.RevokeAsk))},
	"D8-work-without-bound":      {within: 100, focus: manyEnds},
	"D10-no-early-election":      {within: 40, focus: killedLeaders},
	"D10-no-pre-vote":            {within: 40, focus: killedLeaders},
	"D10-no-tie-break":           {within: 40, focus: killedLeaders},
	"D10-request-not-repeated":   {within: 40, focus: killedLeaders},
	"D9-unknown-skipped":         {focus: oldReleases},

	"I9-proposed-too-soon": {focus: oldReleases},
	"I9-raised-too-soon":   {within: 50, focus: oldReleases},

	"E1-check-then-write":  {quick: true},
	"E1-arm-past-a-write":  {within: 50, focus: pastWrites},
	"E2-no-gate":           {focus: zombies},
	"E2-mark-falls":        {focus: zombies},
	"E3-not-armed":         {focus: zombies},
	"E3-arm-after-read":    {within: 100, focus: zombies},
	"E4-old-marks-dropped": {focus: often(spec.Backup, spec.Copy)},
	"E5-door-held":         {focus: zombies},

	"K2-write-resubmitted": {quick: true, focus: all(keyWorkload, multiServer, only(spec.Flap, spec.DiskSlow, spec.SlowLink))},
	"K3-early-progress":    {quick: true, focus: keyWorkload},
	"K4-token-for-waiter":  {quick: true, focus: keyWorkload},

	// The bugs of unseen.txt.
	"D1-merge-drops-vote":           {batch: true},
	"D8-stale-voters":               {batch: true},
	"B3-applied-term-of-role":       {batch: true},
	"D12-old-leader-contradicts":    {batch: true},
	"D9-empty-entry-placed":         {batch: true},
	"C4-late-round-confirms-newest": {batch: true},
	"D4-overtaken-once-installed":   {batch: true},
	"C4-stop-says-no":               {batch: true},
	"B3-lease-queue-survives":       {batch: true},
	"D2-merged-count":               {batch: true},
	"B5-clear-covers-later":         {batch: true},
	"B11-max-hold-not-awaited":      {batch: true},
	"B9-confirm-ends-drain":         {batch: true},
	"B8-closing-reused":             {batch: true},
}
