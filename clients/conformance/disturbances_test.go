//go:build integration && linux

package conformance

import (
	"crypto/rand"
	"fmt"
	"net/http"
	"time"

	"holdfast"
	"holdfast/internal/testkit/faultproxy"
)

// A target is the part of a system that a disturbance affects.
type target int

const (
	serviceTarget target = iota
	gateTarget
	poolTarget
	databaseTarget
)

// A disturbance is a brief event that must cost no work.
type disturbance struct {
	name    string
	target  target
	prepare func(*scene)
	// lasts is the least time between the call's first failure and the repair.
	lasts time.Duration
	// once says that only one attempt fails, so that the call may end before the repair.
	once bool
	// contended says that the call queues behind another holder, and that a third then wants the lock.
	contended bool
	wait      time.Duration // of each call; 0 means hostWait
	states    []clientState // nil means all
	calls     []callKind    // nil means all
}

// outage is well above the 5 s for which clients try to connect, or wait for a pool, in one attempt.
const outage = 8 * time.Second

// waitingCalls are those that take a wait.
var waitingCalls = []callKind{lockCall, jobCall, oncePerCall, setCall}

var disturbances = []disturbance{
	{name: "ServiceRestart", target: serviceTarget, prepare: restartService, lasts: outage},
	{
		name: "JobWithoutAWait", target: serviceTarget, prepare: restartService, lasts: outage,
		wait: withoutWait, calls: []callKind{jobCall}, states: []clientState{idle, queued},
	},
	{
		name: "FullSessionsQuota", target: serviceTarget, prepare: fillQuota("sessions"), lasts: outage,
		calls: waitingCalls, states: []clientState{firstCall},
	},
	{
		name: "FullLocksQuota", target: serviceTarget, prepare: fillQuota("locks"), lasts: outage,
		calls: waitingCalls, states: []clientState{firstCall},
	},
	{name: "GateRestart", target: gateTarget, prepare: restartGate, lasts: outage},
	{name: "BusyPool", target: poolTarget, prepare: busyPool},
	{name: "StuckPool", target: poolTarget, prepare: stuckPool, lasts: outage},
	{name: "NoRoute", target: gateTarget, prepare: noRoute, lasts: outage},
}

// gateFaults need servers of their own and up to two minutes, so they are in the full tier.
var gateFaults = []disturbance{
	{name: "SlowGateway", target: gateTarget, prepare: slowGateway, once: true, contended: true, wait: shortWait, states: []clientState{firstCall}},
	{name: "Promotion", target: databaseTarget, prepare: promoteStandby, lasts: outage, states: []clientState{firstCall, queued}},
	{name: "ReadOnlyMariaDB", target: databaseTarget, prepare: readOnlyMariaDB, lasts: outage, states: []clientState{firstCall, queued}},
	{name: "SilentConnection", target: databaseTarget, prepare: silenceConnection, once: true, states: []clientState{idle, queued}},
}

func restartService(sc *scene) {
	sc.gateOf = func(string) string { return "" }
	sc.damage = sc.cluster.KillAll
	sc.repair = func() { check(sc, sc.cluster.Start(sc.ctx, sc.cluster.Nodes...)) }
	sc.hasMet = func(*stage) bool { return !sc.cluster.Nodes[0].Running() }
}

// fillQuota lets another holder use up a quota of the hosts, which have no credentials. A full quota
// ended a program's call at once, however long its wait was.
func fillQuota(name string) func(*scene) {
	return func(sc *scene) {
		const text = `
roles: {all: [{allow: [lock, operate], locks: ["*"]}], app: [{allow: [lock], locks: ["*"]}]}
identities: {admin: {roles: [all], tokens: [%s]}, anonymous: {roles: [app], quotas: {%s}}}`
		admin, anonymous := rand.Text()+rand.Text(), *sc.stage
		apply := func(quotas string) { must(sc.rival.ApplyPolicy(sc.ctx, fmt.Sprintf(text, admin, quotas), "test"))(sc) }
		apply(name + ": 1")
		sc.use(sc.cluster, admin)
		sc.gateOf = func(string) string { return "" }
		sc.damage = func() { anonymous.rivalHolds(holdfast.UntilClose()) }
		sc.repair = func() { apply("") }
		sc.hasMet = func(*stage) bool { return true } // any request meets it
	}
}

// restartGate kills the process of an HTTP gate, and starts it again.
func restartGate(sc *scene) {
	gate, addr := sc.startGateProxyFor(sc.routeFlags(), http.StatusOK, time.Second)
	routes := sc.routeTo(addr)
	sc.damage = func() {
		gate.Kill()
		routes.mark()
	}
	sc.repair = func() { check(sc, gate.Start()) }
}

// noRoute resets the connections of one host of two to an HTTP gate.
func noRoute(sc *scene) {
	_, addr := sc.startGateProxyFor(sc.routeFlags(), http.StatusOK, time.Second)
	routes := sc.routeTo(addr)
	sc.healthyGate = "http://" + addr
	sc.damage = func() {
		for _, r := range routes {
			r.Refuse()
			r.Reset()
		}
		routes.mark()
	}
	sc.repair = func() {
		for _, r := range routes {
			r.Restore()
		}
	}
}

// routeFlags makes one gate process serve the locks of all cases.
func (sc *scene) routeFlags() (flags []string) {
	for _, c := range sc.cases {
		for _, lock := range locksOf(sc.lockOf(c)) {
			flags = append(flags, "--route", "/"+lock+"="+lock)
		}
	}
	return flags
}

// A gateRoute is one host's way to its gate.
type gateRoute struct {
	*faultproxy.Proxy
	before int // the connections before the damage
}

// gateRoutes are indexed by the lock of their case.
type gateRoutes map[string]*gateRoute

// routeTo gives each case its own route, whose connections show when its call has tried the gate.
func (sc *scene) routeTo(addr string) gateRoutes {
	routes := gateRoutes{}
	for _, c := range sc.cases {
		routes[sc.lockOf(c)] = &gateRoute{Proxy: faultproxy.For(sc, faultproxy.Config{Target: addr})}
	}
	sc.gateOf = func(lock string) string { return "http://" + routes[lock].Addr() }
	sc.hasMet = func(s *stage) bool {
		total, _ := routes[s.lock].Connections()
		return total > routes[s.lock].before
	}
	return routes
}

func (routes gateRoutes) mark() {
	for _, r := range routes {
		r.before, _ = r.Connections()
	}
}

// busyPool puts a backlog of other requests before the call. The repair only lets the pool begin
// to serve them, which then takes as long as an outage.
func busyPool(sc *scene) {
	const each = 500 * time.Millisecond
	sc.occupyPools(int(poolSize*outage/each), each)
}

// stuckPool lets other requests hold all connections of one host of two.
func stuckPool(sc *scene) {
	url := sc.occupyPools(poolSize, 0)
	sc.healthyGate = url + "?application_name=healthy"
}

// occupyPools gives the hosts a PostgreSQL gate, and returns its URL. The damage sends requests to
// the pool of each adapter. They block in the database until the repair, and then take some more time.
func (sc *scene) occupyPools(requests int, each time.Duration) string {
	const key = 4711
	database := newCounter(sc.T, sc.lock) // installs the gate
	blocker := must(database.db.Conn(sc.ctx))(sc)
	sc.Cleanup(func() { blocker.Close() })
	sc.gateOf = func(string) string { return database.url }
	sc.damage = func() {
		must(blocker.ExecContext(sc.ctx, "SELECT pg_advisory_lock($1)", key))(sc)
		request := fmt.Sprintf("SELECT pg_advisory_xact_lock_shared(%d), pg_sleep(%g)", key, each.Seconds())
		for caller := range sc.prepared {
			adapter := must(sc.fleet[caller]())(sc)
			for range requests {
				check(sc, adapter.send(hostCommand{Op: "query", Gate: database.url, SQL: request}))
			}
		}
		sc.until("the pools to fill", func() bool {
			var blocked int
			const query = "SELECT count(*) FROM pg_stat_activity WHERE datname = current_database() AND wait_event = 'advisory'"
			check(sc, database.db.QueryRowContext(sc.ctx, query).Scan(&blocked))
			return blocked == poolSize*len(sc.prepared)
		})
	}
	sc.repair = func() { must(blocker.ExecContext(sc.ctx, "SELECT pg_advisory_unlock($1)", key))(sc) }
	// A holder whose pool is full is waiting to arm.
	sc.hasMet = func(s *stage) bool { return len(s.holders(s.lock)) > 0 }
	return database.url
}
