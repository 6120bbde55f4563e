//go:build integration

package accesstest

import (
	"crypto/ed25519"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"connectrpc.com/connect"

	"holdfast/internal/server"
	"holdfast/internal/testkit/virtual"
)

// The callers that a row allows. "" has no credential, and "stranger" an unknown one.
const (
	admins     = "admin"
	operators  = admins + ",operator"
	lockers    = operators + ",locker"
	writers    = operators + ",writer"
	users      = lockers + ",writer"
	readers    = users + ",reader"
	identities = readers + ",neighbor"
	everyone   = identities + ",stranger,"
)

var tablePolicy = []string{"reader read team/a", "locker lock team/a", "writer write team/a", "operator operate team/a", "neighbor operate team/ab,team/a-"}

// row is a call. In its body, $NAME is a new name under team/a, $SESSION holds $GRANT
// on it with $TOKEN, and $LEASE is the locker's. fails is the error of an allowed call.
type row struct{ method, allowed, body, fails, etcdPath string }

var table = []row{
	{"GetStatus", everyone, `{}`, "", ""},
	{"GetStatus", admins, `{"withHash":true}`, "", ""},
	{"ClusterStatus", identities, `{}`, "", ""},
	{"ClusterStatus", admins, `{"withHash":true}`, "", ""},
	{"WhoAmI", everyone, `{}`, "", ""},
	{"Can", everyone, `{"right":"read","lock":"team/a"}`, "", ""},
	{"Can", admins, `{"right":"read","lock":"team/a","identity":"reader"}`, "", ""},
	{"OpenSession", users + ",neighbor", `{}`, "", ""},
	{"KeepAlive", everyone, `{"session":$SESSION}`, "", ""},
	{"Release", everyone, `{"session":$SESSION,"grant":$GRANT}`, "", ""},
	{"Cancel", everyone, `{"session":$SESSION,"request":{"n":1}}`, "", ""},
	{"EndSession", everyone, `{"session":$SESSION}`, "", ""},
	{"MarkOverdue", everyone, `{"session":$SESSION,"grant":"1"}`, "", ""},
	{"RefundPeriod", everyone, `{"session":$SESSION,"token":"$TOKEN"}`, "", ""},
	{"ConfirmRun", everyone, `{"session":$SESSION,"token":"$TOKEN"}`, "it has no run", ""},
	{"Acquire", lockers, `{"session":$SESSION,"request":{"n":2},"lock":"$NAME"}`, "", ""},
	{"ExtendSession", users + ",neighbor", `{"session":$SESSION,"ttlMs":3600000}`, "", ""},
	{"SignToken", lockers, `{"session":$SESSION,"token":"$TOKEN","audience":"db"}`, "", ""},
	{"Session", users + ",neighbor", `{"frames":[{"id":1,"open":{"instance":<0123456789abcdef>}}]}`, "", ""},
	{"Session", lockers, frame(`"acquire":{"session":$SESSION,"request":{"n":2},"lock":"$NAME"}`), "", ""},
	{"Session", everyone, frame(`"keepAlives":{"sessionIds":[$ID]}`), "", ""},
	{"Session", everyone, frame(`"release":{"session":$SESSION,"grant":$GRANT}`), "", ""},
	{"Session", everyone, frame(`"cancel":{"session":$SESSION,"request":{"n":1}}`), "", ""},
	{"Session", everyone, frame(`"end":{"session":$SESSION}`), "", ""},
	{"Put", writers, `{"lock":"$NAME"}`, "", ""},
	{"Delete", writers, `{"lock":"$NAME"}`, "no such lock", ""},
	{"GetLock", readers, `{"lock":"team/a"}`, "is free", ""},
	{"GetLock", readers, `{"lock":"team/a","allowStale":true}`, "is free", ""},
	{"ListLocks", readers, `{"prefix":"team/a/","pageSize":1}`, "", ""},
	{"ListSessions", identities, `{"pageSize":1}`, "", ""},
	{"Diagnose", identities, `{}`, "", ""},
	{"ListIdentities", identities, `{}`, "", ""},
	{"ListLeases", identities, `{"pageSize":1}`, "", ""},
	{"ListKeyLocks", readers, `{"prefix":<team/a/>,"pageSize":1}`, "", ""},
	{"SurveyMembers", identities, `{}`, "", ""},
	{"InspectLock", readers, `{"lock":"team/a"}`, "", ""},
	{"Watch", readers, `{"prefix":"team/a/"}`, "", ""},
	{"Poll", readers, `{"lock":"team/a"}`, "", ""},
	{"CheckToken", readers, `{"token":"$TOKEN"}`, "", ""},
	{"KeyToken", users, `{"key":<team/a/k>,"lease":1}`, "does not hold", ""},
	{"ReportRefusals", users, `{"reports":[{"id":1,"token":{"lock":"team/a","kind":"stale","count":1}}]}`, "", ""},
	{"ListRefusals", identities, `{"limit":1}`, "", ""},
	{"ListAudit", admins, `{"limit":1}`, "", ""},
	{"RevokeGrant", operators, `{"lock":"$NAME","grant":$GRANT}`, "", ""},
	{"ReopenLock", operators, `{"lock":"team/a"}`, "nothing to reopen", ""},
	{"SetJob", operators, `{"lock":"$NAME","schedule":{"everyMs":1000}}`, "", ""},
	{"RetireJob", lockers, `{"lock":"team/a"}`, "no job", ""},
	{"DismissFailures", operators, `{"lock":"team/a"}`, "no job", ""},
	{"ClearRuns", operators, `{"prefix":"team/a/"}`, "", ""},
	{"ClearRuns", admins, `{"prefix":"team/a"}`, "", ""},
	{"ListJobs", readers, `{"prefix":"team/a/"}`, "", ""},
	{"ReportStartFailure", lockers, `{"lock":"$NAME","key":"k"}`, "", ""},
	{"EnsureJob", operators, `{"lock":"$NAME","schedule":{"everyMs":1000}}`, "", ""},
	{"EnsureJob", lockers, `{"lock":"$NAME","schedule":{"cron":"@daily","automaticGrace":true}}`, "", ""},
	{"ClearRun", operators, `{"lock":"team/a","key":"k"}`, "no run of key", ""},
	{"RecordMove", operators, `{"lock":"team/a"}`, "from:", ""},
	{"ExpelSession", admins, `{"sessionId":1}`, "no session", ""},
	{"AddMember", admins, `{}`, "peer_address", ""},
	{"RemoveMember", admins, `{"name":"x"}`, "no member", ""},
	{"TransferLeadership", admins, `{"name":"x"}`, "no member", ""},
	{"Backup", admins, `{"stale":true}`, "", ""},
	{"GetPolicy", admins, `{}`, "", ""},
	{"ApplyPolicy", admins, `{"policy":"roles: {}"}`, "lock out", ""},

	{"etcd.Authenticate", everyone, `{"name":"reader","password":"` + secretOf("reader") + `"}`, "", "auth/authenticate"},
	{"etcd.MemberList", everyone, `{}`, "", "cluster/member/list"},
	{"etcd.Status", identities, `{}`, "", "maintenance/status"},
	{"etcd.Alarm", identities, `{}`, "", "maintenance/alarm"},
	{"etcd.Defragment", admins, `{}`, "", "maintenance/defragment"},
	{"etcd.Range", readers, `{"key":<team/a/>,"range_end":<team/a0>,"limit":1}`, "", "kv/range"},
	{"etcd.Range", readers, `{"key":<team/a>,"serializable":true}`, "", "kv/range"},
	{"etcd.Range", admins, `{"key":<team/a>,"range_end":<team/b>,"count_only":true}`, "", "kv/range"},
	{"etcd.Range", admins, `{"key":<team/a/>,"range_end":"AA==","limit":1}`, "", "kv/range"},
	{"etcd.Put", writers, `{"key":<$NAME>}`, "", "kv/put"},
	{"etcd.Put", admins + ",locker", `{"key":<$NAME>,"lease":$LEASE}`, "", "kv/put"},
	{"etcd.DeleteRange", users, `{"key":<$NAME>,"prev_kv":true}`, "", "kv/deleterange"},
	{"etcd.DeleteRange", admins, `{"key":<team/a/z>,"range_end":<team/a1>}`, "", "kv/deleterange"},
	{"etcd.Txn", readers, `{"compare":[{"key":<team/a>}]}`, "", "kv/txn"},
	{"etcd.Txn", admins, `{"compare":[{"key":<team/b>}],"success":[{"request_put":{"key":<$NAME>}}]}`, "", "kv/txn"},
	{"etcd.Txn", admins, `{"failure":[{"request_txn":{"success":[{"request_range":{"key":<team/b>}}]}}]}`, "", "kv/txn"},
	{"etcd.Compact", admins, `{"revision":1000000}`, "future revision", "kv/compaction"},
	{"etcd.Watch", readers, `{"create_request":{"key":<team/a/>,"range_end":<team/a0>}}`, "", "watch"},
	{"etcd.Watch", admins, `{"create_request":{"range_end":"AA=="}}`, "", "watch"},
	{"etcd.AuthStatus", everyone, `{}`, "", "auth/status"},
	{"etcd.LeaseGrant", users + ",neighbor", `{"TTL":60}`, "", "lease/grant"},
	{"etcd.LeaseKeepAlive", admins + ",locker", `{"ID":$LEASE}`, "", "lease/keepalive"},
	{"etcd.LeaseTimeToLive", admins + ",locker", `{"ID":$LEASE,"keys":true}`, "", "lease/timetolive"},
	{"etcd.LeaseRevoke", admins + ",locker", `{"ID":$LEASE}`, "", "lease/revoke"},
	{"etcd.LeaseLeases", identities, `{}`, "", "lease/leases"},
	{"etcd.Lock", users, `{"name":<$NAME>}`, "", "lock/lock"},
	{"etcd.Unlock", users, `{"key":<$NAME>}`, "", "lock/unlock"},
	{"etcd.Campaign", users, `{"name":<$NAME>}`, "", "election/campaign"},
	{"etcd.Proclaim", users, `{"leader":{"key":<$NAME>,"rev":1}}`, "not leader", "election/proclaim"},
	{"etcd.Resign", users, `{"leader":{"key":<$NAME>,"rev":1}}`, "", "election/resign"},
	{"etcd.Leader", readers, `{"name":<team/a/elected>}`, "", "election/leader"},
	{"etcd.Observe", readers, `{"name":<team/a/elected>}`, "", "election/observe"},

	{"/v1/watch?prefix=team/a/", readers, "", "", ""},
	{"/debug/pprof/cmdline", admins, "", "", ""},
	{"/readyz", everyone, "", "", ""},
}

// leaderOnly are the calls that a follower authorizes and then redirects.
var leaderOnly = []string{"ListAudit", "RevokeGrant", "ReopenLock", "ClearRun", "ExpelSession", "RemoveMember", "TransferLeadership", "GetPolicy", "ApplyPolicy",
	"SetJob", "EnsureJob", "RetireJob", "DismissFailures", "ClearRuns"}

var names atomic.Int64

func TestEveryCallByEveryRole(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		key := filepath.Join(t.TempDir(), "key")
		der := must(x509.MarshalPKCS8PrivateKey(ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))))(t)
		check(t, os.WriteFile(key, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der}), 0o600))
		members := startCluster(t, func(c *server.Config) { c.SequencerKeys = []string{key} })
		leader := members[0]
		leader.apply(tablePolicy...)
		members[1].do("admin", "etcd.Put", `{"key":<team/a/elected/1>}`)
		for method := range methods() {
			if !slices.ContainsFunc(table, func(r row) bool { return r.method == method }) {
				if _, err := leader.try("admin", method, `{}`); connect.CodeOf(err) != connect.CodeUnimplemented {
					t.Errorf("%s is served (%v): give it a rule in package service, and a row here", method, err)
				}
			}
		}
		var rows sync.WaitGroup
		running := make(chan struct{}, 8)
		for _, r := range table {
			running <- struct{}{}
			rows.Go(func() {
				defer func() { <-running }()
				for _, protocol := range r.protocols() {
					for identity := range strings.SplitSeq(everyone, ",") {
						r.run(leader, leader, protocol, identity)
						r.run(leader, members[1], protocol, identity)
					}
				}
			})
		}
		rows.Wait()
	})
}

func (r row) protocols() []string {
	switch {
	case r.etcdPath != "":
		return []string{"grpc", "gateway"}
	case r.body == "":
		return []string{"get"}
	case r.method == "Session":
		return append(slices.Sorted(maps.Keys(protocols)), "frames")
	}
	return slices.Sorted(maps.Keys(protocols))
}

func (r row) run(leader, m *member, protocol, identity string) {
	var out string
	var err error
	switch body := r.expand(leader); protocol {
	case "get":
		out, err = m.http(identity, m.Addr(), r.method, "")
	case "gateway":
		out, err = m.http(identity, m.EtcdAddr(), "/v3/"+r.etcdPath, body)
	default:
		out, err = m.send(request{protocol, identity, r.method, body, leader.Addr()})
	}
	var ok bool
	allowed := slices.Contains(strings.Split(r.allowed, ","), identity)
	switch {
	case !allowed || denial.MatchString(out):
		ok = !allowed && denial.MatchString(out)
	case m != leader && slices.Contains(leaderOnly, r.method) && identity != "locker": // only operators are redirected
		ok = field(out, "leaderAddress") == leader.Addr()
	case r.fails != "":
		ok = strings.Contains(out, r.fails)
	default:
		ok = err == nil && !strings.Contains(out, `"error"`)
	}
	if !ok {
		m.t.Errorf("%s %s by %q over %s (leader: %v, allowed: %v): %v %.200q", r.method, r.body, identity, protocol, m == leader, allowed, err, out)
	}
}

// expand creates what the row's body refers to.
func (r row) expand(leader *member) string {
	name := fmt.Sprint("team/a/", names.Add(1))
	session := sync.OnceValue(func() string { return leader.open("admin", "") })
	grant := sync.OnceValue(func() string { return leader.do("admin", "Acquire", acquireJSON, session(), 0, name) })
	return os.Expand(r.body, func(variable string) string {
		switch variable {
		case "SESSION":
			return session()
		case "ID":
			return field(session(), "id")
		case "GRANT":
			return field(grant(), "number")
		case "TOKEN":
			return field(grant(), "token")
		case "LEASE":
			return field(leader.do("locker", "etcd.LeaseGrant", `{"TTL":3600}`), "ID")
		}
		return name
	})
}
