//go:build integration && linux

package conformance

import (
	"fmt"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"holdfast/internal/testkit/pgtest"
)

// An engineFault is a scenario in which the database of the PostgreSQL engine fails or misbehaves.
type engineFault struct {
	name string
	run  func(*faultStage)
	// ownServer is set if the fault affects a whole server. All clients then share one, and meet the fault together.
	ownServer bool
	// onlyRoute is "direct" or "pooled" if the other route does not apply.
	onlyRoute string
	// requiredPooled lists the languages whose pooled route is in the required tier.
	requiredPooled []string
	// requiredAsync is set if the required tier also has Python's async API, and with it both drivers.
	requiredAsync  bool
	poolerSettings []string
	// notInGo is set for a rule that the Go library does not have.
	notInGo bool
	// full is set if the required tier has no part of the scenario.
	full bool
}

var (
	inNode = []string{"node"}
	inAll  = []string{"go", "python-sync", "python-async", "node", "java"}
)

// The slowest scenarios come first.
var engineFaults = []engineFault{
	{
		name: "StandbyForAMinute", run: standbyForAMinute, ownServer: true, onlyRoute: "direct",
		notInGo: true, full: true,
	},
	{name: "MissingStandby", run: missingStandby, ownServer: true, requiredPooled: inAll, requiredAsync: true},
	{name: "Failover", run: lossyFailover, ownServer: true, onlyRoute: "direct"},
	{name: "LateRevocation", run: lateRevocation},
	{
		name: "FullPooler", run: fullPooler, onlyRoute: "pooled", requiredPooled: inAll,
		poolerSettings: []string{"default_pool_size = 1"},
	},
	{name: "Crash", run: crash, ownServer: true, requiredPooled: inNode},
	{name: "StartWhileStopped", run: startWhileStopped, ownServer: true, requiredAsync: true},
	{name: "StartDuringRecovery", run: startDuringRecovery, ownServer: true, requiredAsync: true},
	{name: "StartOnAStandby", run: startOnAStandby, ownServer: true, requiredPooled: inNode, requiredAsync: true},
	{name: "StartWithoutConnections", run: startWithoutConnections, onlyRoute: "direct", requiredAsync: true},
	{name: "LostCommits", run: lostCommits, requiredPooled: inNode},
	{name: "SlowSessions", run: slowSessions, requiredPooled: inNode},
	{name: "GrantDuringAPoll", run: grantDuringAPoll, requiredPooled: inNode},
	{name: "LostMaxHold", run: lostMaxHold, onlyRoute: "direct"},
	{name: "LostReleaseReply", run: lostReleaseReply, onlyRoute: "direct"},
	{name: "RetryBesideRefusals", run: retryBesideRefusals, onlyRoute: "direct"},
	{name: "Restore", run: restoreUnderAClient},
	{name: "StrictIsolation", run: strictIsolation, requiredPooled: inNode},
}

// TestEngineFaults runs the scenarios that the required tier has.
func TestEngineFaults(t *testing.T) { runEngineFaults(t, true) }

// TestEngineFaultsInOtherSetups runs the rest: most of Python's async API, and most clients through PgBouncer.
func TestEngineFaultsInOtherSetups(t *testing.T) { runEngineFaults(t, false) }

func runEngineFaults(t *testing.T, required bool) {
	t.Parallel()
	for _, fault := range engineFaults {
		setups := fault.setups(required)
		if len(setups) == 0 {
			continue
		}
		t.Run(fault.name, func(t *testing.T) {
			t.Parallel()
			if fault.ownServer {
				fault.runTogether(t, setups)
				return
			}
			for _, setup := range setups {
				t.Run(setup.name(), func(t *testing.T) {
					t.Parallel()
					fault.runOn(t, setup, &company{server: pgtest.Shared(t), members: 1})
				})
			}
		})
	}
}

// An engineSetup is a client, and its route to the database.
type engineSetup struct {
	language language
	route    string // "direct" or "pooled"
}

func (e engineSetup) name() string { return strings.TrimSuffix(e.language.name+"-"+e.route, "-direct") }

// withDriver returns the language. Python's two APIs take turns at its two drivers, so that each meets both routes.
func (e engineSetup) withDriver() language {
	const onPsycopg2 = `import runpy, holdfast._engine.drivers as drivers
del drivers._DRIVERS["psycopg"]
runpy.run_path("adapters/adapter.py", run_name="__main__")`
	l := e.language
	if api, isPython := strings.CutPrefix(l.name, "python-"); isPython && l.secondAPI == (e.route == "direct") {
		l.command = []string{python, "-c", onPsycopg2, api}
	}
	return l
}

func (fault engineFault) setups(required bool) (all []engineSetup) {
	for _, l := range languages {
		if fault.notInGo && l.name == "go" {
			continue
		}
		for _, route := range []string{"direct", "pooled"} {
			isRequired := !l.secondAPI || fault.requiredAsync
			if route == "pooled" {
				isRequired = isRequired && slices.Contains(fault.requiredPooled, l.name)
			}
			applies := fault.onlyRoute == "" || fault.onlyRoute == route
			if applies && required == (isRequired && !fault.full) {
				all = append(all, engineSetup{l, route})
			}
		}
	}
	return all
}

// runTogether avoids t.Parallel, whose limit could keep a client from joining those that wait for it.
func (fault engineFault) runTogether(t *testing.T, setups []engineSetup) {
	c := &company{t: t, server: startPostgres(t), members: len(setups)}
	var running sync.WaitGroup
	for _, setup := range setups {
		running.Go(func() {
			leave := sync.OnceFunc(c.leave)
			defer leave() // also if -run has left the subtest out
			t.Run(setup.name(), func(t *testing.T) {
				defer leave()
				fault.runOn(t, setup, c)
			})
		})
	}
	running.Wait()
}

func startPostgres(t *testing.T, settings ...string) *pgtest.Cluster {
	server := must(pgtest.Start(settings...))(t)
	t.Cleanup(func() { check(t, server.Stop()) })
	return server
}

func (fault engineFault) runOn(t *testing.T, setup engineSetup, c *company) {
	s := &faultStage{stage: newStage(t, setup.withDriver()), company: c}
	s.engine = newEngineOn(s.stage, c.server)
	if setup.route == "pooled" {
		s.pooler = must(c.server.StartBouncer(fault.poolerSettings...))(s)
		s.Cleanup(func() { check(s, s.pooler.Close()) })
		s.engine.address = s.engine.at("127.0.0.1:" + s.pooler.Port())
	}
	fault.run(s)
	s.finish()
}

// A company is the stages that share a server and its faults. Each has a database of its own.
type company struct {
	t       *testing.T // outlasts the stages
	server  *pgtest.Cluster
	standby *pgtest.Cluster // of a failover

	mu      sync.Mutex
	members int
	meeting *meeting // nil if no member waits
}

// A meeting is a step that happens once, when all members have asked for it.
type meeting struct {
	step    func() error
	arrived int
	done    chan struct{}
	err     error
}

func (c *company) join(step func() error) *meeting {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.meeting == nil {
		c.meeting = &meeting{step: step, done: make(chan struct{})}
	}
	m := c.meeting
	m.arrived++
	c.meetIfComplete()
	return m
}

// leave lets the others go on without a member that has ended or failed.
func (c *company) leave() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.members--
	c.meetIfComplete()
}

func (c *company) meetIfComplete() {
	if m := c.meeting; m != nil && m.arrived == c.members {
		c.meeting = nil
		m.err = m.step()
		close(m.done)
	}
}

// A faultStage is one client's run of an engineFault.
type faultStage struct {
	*stage
	company *company
	pooler  *pgtest.Bouncer // nil on the direct route
}

// together waits until all stages of the company have called it, and one of them has run the step.
func (s *faultStage) together(step func() error) {
	s.Helper()
	m := s.company.join(step)
	<-m.done // each other member arrives or fails in bounded time
	check(s, m.err)
}

// quietTTL is for scenarios that need no keepalive, or must not be helped by one.
const quietTTL = time.Hour

// endlessWait outlasts every scenario.
var endlessWait = new(hourMs)

func jobFor(key string) command { return command{Op: "job", OnceFor: key} }

// skipped requires that a job's function is not called, because its key is used.
func (r *request) skipped() {
	r.s.Helper()
	r.receive(r.replies, "skipped")
}

// client returns "go", "python", "node" or "java".
func (s *stage) client() string {
	client, _, _ := strings.Cut(s.language.name, "-")
	return client
}

func (s *stage) wantMessage(e event, pattern string) {
	s.Helper()
	if !regexp.MustCompile(pattern).MatchString(e.Message) {
		s.Errorf("got %+v, want a message that matches %q", e, pattern)
	}
}

func (s *stage) wantLater(earlier, later *request) {
	s.Helper()
	if later.token().Number <= earlier.token().Number {
		s.Errorf("token %v follows %v", later.token(), earlier.token())
	}
}

// exec runs SQL in the engine's database, and returns the number of affected rows.
func (s *stage) exec(statement string, args ...any) int64 {
	s.Helper()
	result := must(s.engine.db.ExecContext(s.ctx, statement, args...))(s)
	return must(result.RowsAffected())(s)
}

// change is exec for a fault, which must affect a row.
func (s *stage) change(statement string, args ...any) {
	s.Helper()
	if s.exec(statement, args...) == 0 {
		s.Fatalf("no row was affected by %s", statement)
	}
}

// column returns the only column of a query in the engine's database.
func (s *stage) column(query string, args ...any) (values []string) {
	s.Helper()
	rows := must(s.engine.db.QueryContext(s.ctx, query, args...))(s)
	defer rows.Close()
	for rows.Next() {
		var value string
		check(s, rows.Scan(&value))
		values = append(values, value)
	}
	check(s, rows.Err())
	return values
}

// backends selects something from pg_stat_activity, for each connection of the stage's adapters.
func (s *stage) backends(selected, condition string) []string {
	s.Helper()
	return s.column(fmt.Sprintf(`SELECT (%s)::text FROM pg_stat_activity
WHERE datname = current_database() AND backend_type = 'client backend' AND application_name <> '%s' AND %s`,
		selected, observerName, condition))
}

// setDefault changes a setting for later connections to the engine's database.
func (s *stage) setDefault(setting, value string) {
	s.Helper()
	s.exec(fmt.Sprintf("ALTER DATABASE %s SET %s = '%s'", s.engine.database, setting, value))
}

// host returns the host and port at which adapters reach the engine.
func (s *stage) host() string { return must(url.Parse(s.engine.address))(s).Host }
