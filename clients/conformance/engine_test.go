//go:build integration && linux

package conformance

import (
	"database/sql"
	"fmt"
	"net/url"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"holdfast"
	"holdfast/engine/cluster"
	"holdfast/engine/pglock"
	"holdfast/fence"
	"holdfast/internal/harness/proc"
	"holdfast/internal/testkit/lockertest"
	"holdfast/internal/testkit/pgtest"
	"holdfast/internal/testkit/testutil"
)

// engineScenarios need no proxy, and no option that only the server has.
var engineScenarios = []string{
	"Grant", "Modes", "OtherLimit", "OnceFor", "QueueOrder", "Vectors", "SetOrder",
	"C16_EndedWaiterIsNeverGranted", "C25_NothingOutlivesRelease", "C33_ReleaseFollowsWork",
	"C42_ShortTimeoutsLeakNothing",
	"RevokeWaitsForHolder", "RevokeOfDeafHolder", "RevokeAtOnce", "MaxHold", "Gates", "PausedHolder",
	"Alone_QueueAndInspect", "Alone_OnceFor", "Alone_Loss", "Alone_Campaign",
	"S4_Burst", "S5_GrantBelongsToItsHandle",
	"S6_KilledWaiterUsesNoKey", "S6_LossDuringArmingUsesNoKey", "S9_WorkOutlastsClose",
	"S9_GrantOutlastsClose",
}

// TestEngineScenarios runs the Java client on the PostgreSQL engine, against a rival in Go.
func TestEngineScenarios(t *testing.T) {
	java := languages[slices.IndexFunc(languages, func(l language) bool { return l.name == "java" })]
	for _, name := range engineScenarios {
		c := scenarios[slices.IndexFunc(scenarios, func(c scenario) bool { return c.name == name })]
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newStage(t, java)
			s.engine = newEngine(s)
			c.run(s)
			s.finish()
		})
	}
}

// An engine is a database that replaces a stage's cluster. It describes its state as a cluster would.
type engine struct {
	s        *stage
	server   *pgtest.Cluster
	database string
	// Adapters use address, which a scenario may change. The test itself uses direct.
	address, direct string
	db              *sql.DB
	rival           *holdfast.FencedLocker
}

// observerName is the application_name of the test's own connections.
const observerName = "observer"

func newEngine(s *stage) *engine { return newEngineOn(s, pgtest.Shared(s)) }

func newEngineOn(s *stage, server *pgtest.Cluster) *engine {
	e := &engine{s: s, database: must(url.Parse(server.Database(s)))(s).Path[1:]}
	e.observeAt(server)
	e.address = e.direct
	options := &pglock.Options{Options: holdfast.Options{
		TTL: 10 * time.Minute, KeepaliveInterval: 10 * time.Second, OpenTimeout: patience, Label: "rival",
	}}
	e.rival = must(pglock.Connect(s.ctx, e.direct+"?application_name="+observerName, options))(s)
	s.Cleanup(func() { _ = lockertest.Close(e.rival) })
	return e
}

// observeAt gives the test new connections, as it needs after a restart or a failover. The rival keeps its address.
func (e *engine) observeAt(server *pgtest.Cluster) {
	if e.db != nil {
		check(e.s, e.db.Close())
	}
	e.server = server
	e.direct = server.TCP(e.database)
	e.db = testutil.OpenDB(e.s, "pgx", e.direct+"?application_name="+observerName)
}

// at returns the address of the engine's database at other hosts.
func (e *engine) at(hosts string) string { return "postgres://postgres@" + hosts + "/" + e.database }

// engineVariable holds the URL of the database in which an adapter keeps its locks.
const engineVariable = "HOLDFAST_TEST_ENGINE"

// engineVariables make any adapter keep its locks at a postgres:// URL, which names a user and may list several hosts.
func engineVariables(address string) []string {
	// Package url refuses some lists of hosts.
	_, rest, _ := strings.Cut(address, "://")
	login, rest, _ := strings.Cut(rest, "@")
	database, query, _ := strings.Cut(rest, "?")
	user, password, hasPassword := strings.Cut(login, ":")
	jdbc := "jdbc:postgresql://" + database + "?user=" + user
	if hasPassword {
		jdbc += "&password=" + password
	}
	if query != "" {
		jdbc += "&" + query
	}
	return []string{engineVariable + "=" + address, "HOLDFAST_TEST_JDBC_URL=" + jdbc}
}

// A queueEntry is a request that holds or awaits a lock, or a session without any.
type queueEntry struct {
	session, label, lock string
	tokenPrefix          string // empty while it waits
}

func (e *engine) entries() (all []queueEntry) {
	rows := must(e.db.QueryContext(e.s.ctx, queueQuery))(e.s)
	defer rows.Close()
	for rows.Next() {
		var q queueEntry
		check(e.s, rows.Scan(&q.session, &q.label, &q.lock, &q.tokenPrefix))
		all = append(all, q)
	}
	check(e.s, rows.Err())
	return all
}

func (e *engine) get(lock string) *cluster.Lock {
	state := &cluster.Lock{}
	for _, q := range e.entries() {
		switch {
		case q.lock != lock:
		case q.tokenPrefix == "":
			state.Queue = append(state.Queue, cluster.Waiter{Label: q.label})
			state.Waiters++
		default:
			token := must(fence.ParseToken(q.tokenPrefix + "name"))(e.s)
			token.Lock = lock
			state.Holders = append(state.Holders, cluster.Holder{Label: q.label, Token: token})
		}
	}
	for _, run := range must(pglock.Runs(e.s.ctx, e.db, "", lock, 1))(e.s) {
		state.Runs = append(state.Runs, cluster.Run{Key: run.Key, Outcome: run.Outcome})
	}
	return state
}

func (e *engine) sessions(label string) (found []*cluster.Session) {
	byID := map[string]*cluster.Session{}
	for _, q := range e.entries() {
		if q.label != label {
			continue
		}
		if byID[q.session] == nil {
			byID[q.session] = &cluster.Session{Label: label}
			found = append(found, byID[q.session])
		}
		session := byID[q.session]
		if q.tokenPrefix != "" {
			session.Holds = append(session.Holds, q.lock)
		} else if q.lock != "" {
			session.WaitsFor = append(session.WaitsFor, q.lock)
		}
	}
	return found
}

func (e *engine) revoke(token fence.Token, now bool) {
	args := []string{"lock", "revoke", token.Lock, "--token", token.String(), fmt.Sprint("--now=", now)}
	cmd := exec.CommandContext(e.s.ctx, *holdfastProgram, args...)
	cmd.Env = append(proc.Environ(), "HOLDFAST_ENGINE="+e.direct)
	if out, err := cmd.CombinedOutput(); err != nil {
		e.s.Fatalf("holdfast %q: %v\n%s", args, err, out)
	}
}

// value returns a value to publish, which the engine cannot keep.
func (s *stage) value(text string) string {
	if s.engine != nil {
		return ""
	}
	return text
}

// rivalLocker returns the locker of the stage's rival.
func (s *stage) rivalLocker() *holdfast.FencedLocker {
	if s.engine != nil {
		return s.engine.rival
	}
	return s.rival.Locker()
}

// routeVariables point an adapter at the engine, or else at the stage's route.
func (s *stage) routeVariables() []string {
	if s.engine != nil {
		return engineVariables(s.engine.address)
	}
	return []string{"HOLDFAST_SERVER=" + s.route()}
}
