//go:build integration && linux

package conformance

import (
	"context"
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
	"holdfast/internal/testkit/pgtest"
	"holdfast/internal/testkit/testutil"
)

// engineScenarios need no proxy, and no option that only the server has.
var engineScenarios = []string{
	"Grant", "Modes", "OnceFor", "QueueOrder", "Vectors", "SetOrder",
	"C16_EndedWaiterIsNeverGranted", "C25_NothingOutlivesRelease", "C33_ReleaseFollowsWork",
	"C42_ShortTimeoutsLeakNothing",
	"RevokeWaitsForHolder", "RevokeOfDeafHolder", "RevokeAtOnce", "MaxHold", "Gates", "PausedHolder",
	"Alone_QueueAndInspect", "Alone_OnceFor", "Alone_Loss", "Alone_Campaign",
	"S4_Burst", "S5_GrantBelongsToItsHandle",
	"S6_KilledWaiterUsesNoKey", "S6_LossDuringArmingUsesNoKey", "S9_WorkOutlastsClose",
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
	s       *stage
	address string
	db      *sql.DB
	rival   *holdfast.FencedLocker
}

func newEngine(s *stage) *engine {
	server := pgtest.Shared(s)
	name := must(url.Parse(server.Database(s)))(s).Path[1:]
	e := &engine{s: s, address: server.TCP(name)}
	e.db = testutil.OpenDB(s, "pgx", e.address)
	options := holdfast.Options{TTL: 10 * time.Minute, KeepaliveInterval: 10 * time.Second, Label: "rival"}
	e.rival = must(pglock.Connect(s.ctx, e.address, &pglock.Options{Options: options}))(s)
	s.Cleanup(func() { _ = e.rival.Close(context.Background()) })
	return e
}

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

const queueQuery = `
SELECT s.id, s.label, coalesce(r.lock, ''), CASE
	WHEN r.number IS NULL THEN ''
	WHEN r.state = 'waiting' THEN r.incarnation::json->>'token_prefix'
	ELSE concat(r.number, '@', d.domain, '.', r.incarnation, '.x0.') END
FROM holdfast.holdfast_lock_domain AS d, holdfast.holdfast_lock_session AS s
LEFT JOIN holdfast.holdfast_lock_request AS r ON r.session = s.id AND r.state IN ('waiting', 'held')
WHERE now() - s.heard <= s.ttl
ORDER BY r.place`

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
	cmd.Env = append(proc.Environ(), "HOLDFAST_ENGINE="+e.address)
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
