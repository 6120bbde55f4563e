//go:build integration

package redislock_test

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"holdfast"
	"holdfast/engine/internal/majoritytest"
	"holdfast/engine/redislock"
	"holdfast/internal/driver"
	"holdfast/internal/engine/majority"
	"holdfast/internal/testkit/drivertest"
	"holdfast/internal/testkit/lockertest"
	"holdfast/internal/testkit/redistest"
	"holdfast/internal/testkit/testutil"
	"holdfast/internal/testkit/testwait"
)

// leastRights are the commands that the manual lists as required.
const leastRights = "+eval +get +set +del +pttl +pexpire"

var check = testutil.Check

func must[T any](v T, err error) func(testing.TB) T { return testutil.Must(v, err) }

// A setup says how clients reach a server. A user's password is "pw".
type setup struct {
	addr, user    string
	clusterClient bool
}

func (s setup) client(t testing.TB) redis.UniversalClient {
	o := &redis.UniversalOptions{Addrs: []string{s.addr}, IsClusterMode: s.clusterClient}
	if s.user != "" {
		o.Username, o.Password = s.user, "pw"
	}
	client := redis.NewUniversalClient(o)
	t.Cleanup(func() { client.Close() })
	return client
}

func (s setup) Driver(t testing.TB) driver.Driver { return majority.NewUniversal(s.client(t)) }

func (s setup) locker(t testing.TB, ttl time.Duration, options ...redislock.Option) *holdfast.EfficiencyLocker {
	o := &holdfast.Options{TTL: ttl, KeepaliveInterval: time.Second, CallTimeout: ttl / 6, OpenTimeout: testwait.Timeout}
	l := must(redislock.NewUniversal(s.client(t), o, append(options, redislock.AssumeNoEviction())...))(t)
	t.Cleanup(func() { _ = lockertest.Close(l) }) // a test may have killed a shard
	return l
}

func nothing(context.Context, *holdfast.Hold) error { return nil }

// startWaiter returns when l waits for a lock, which it releases as soon as it gets it.
func startWaiter(t *testing.T, l *holdfast.EfficiencyLocker, name string) <-chan error {
	queued, got := make(chan struct{}, 1), make(chan error, 1)
	go func() { got <- l.Run(t.Context(), name, nothing, holdfast.Queued(queued)) }()
	select {
	case <-queued:
	case err := <-got:
		t.Fatalf("the waiter for %q did not wait: %v", name, err)
	}
	return got
}

// A deployment is a setup with its servers, which restart empty.
type deployment struct {
	setup
	servers []*redistest.Server
}

func deploy(t *testing.T, build redistest.Build, shards int, s setup) deployment {
	var servers []*redistest.Server
	if shards == 0 {
		servers = append(servers, build.Start(t, strings.Fields("--user app on >pw ~* +@all")...))
	} else {
		servers = build.StartCluster(t, shards).Nodes
	}
	s.addr = servers[0].Addr
	return deployment{s, servers}
}

func (d deployment) StopAll(testing.TB) {
	for _, s := range d.servers {
		s.Stop()
	}
}

func (d deployment) StartAll(t testing.TB) {
	for _, s := range d.servers {
		s.Restart()
	}
	for _, s := range d.servers {
		testwait.Until(t, "the cluster", func() bool {
			info, _ := s.Do("CLUSTER", "INFO") // a standalone server refuses it
			return !strings.Contains(info, "cluster_state:fail")
		})
	}
}

func TestConformanceOnSetups(t *testing.T) {
	rows := map[string]struct {
		shards int
		setup
	}{
		"standalone":     {},
		"no-channels":    {0, setup{user: "app"}},
		"one-shard":      {1, setup{}},
		"three-shards":   {3, setup{}},
		"cluster-client": {3, setup{clusterClient: true}},
	}
	for version, build := range map[string]redistest.Build{"redis7": redistest.System, "redis8": redistest.Redis8, "valkey": redistest.Valkey} {
		for name, row := range rows {
			t.Run(version+"-"+name, func(t *testing.T) {
				d := deploy(t, build, row.shards, row.setup)
				drivertest.Efficiency(t, majoritytest.Timing, func(testing.TB) drivertest.BasicWorld { return d })
				t.Run("Outages", func(t *testing.T) {
					t.Parallel()
					drivertest.EfficiencyOutages(t, majoritytest.Timing, claims, deploy(t, build, row.shards, row.setup))
				})
			})
		}
	}
}

// A Valkey Sentinel was called a replica, because its INFO has other fields.
func TestValkeySentinelIsNamed(t *testing.T) {
	err := setup{addr: redistest.Valkey.StartSentinel(t).Addr}.locker(t, long).Run(t.Context(), "a", nothing)
	if !errors.Is(err, holdfast.ErrInvalid) || !strings.Contains(err.Error(), "is a Sentinel") {
		t.Error(err)
	}
}

func TestUnusableClientsAreRefused(t *testing.T) {
	ring := redis.NewRing(&redis.RingOptions{})
	defer ring.Close()
	for _, client := range []redis.UniversalClient{nil, (*redis.Client)(nil), (*redis.ClusterClient)(nil), ring, struct{ *redis.Ring }{ring}} {
		if _, err := redislock.NewUniversal(client, nil); !errors.Is(err, holdfast.ErrInvalid) {
			t.Errorf("%T: %v", client, err)
		}
	}
}

// The key would live for an hour, and one of the two users cannot use its channel.
func TestWaiterPollsWithoutWakeUps(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	s.Must("ACL SETUSER app on >pw ~* +@all")
	s.Must("ACL SETUSER least on >pw ~holdfast:* " + leastRights)
	s.Must("ACL SETUSER nosub on >pw ~* &* +@all -subscribe")
	renamed := redistest.Start(t, "--rename-command", "PUBLISH", "", "--rename-command", "SUBSCRIBE", "", "--rename-command", "PUBSUB", "")
	full, app, least := setup{addr: s.Addr}, setup{addr: s.Addr, user: "app"}, setup{addr: s.Addr, user: "least"}
	for _, pair := range [][2]setup{{app, full}, {full, app}, {least, least}, {full, {addr: s.Addr, user: "nosub"}}, {{addr: renamed.Addr}, {addr: renamed.Addr}}} {
		holder, waiter := pair[0].locker(t, long), pair[1].locker(t, long)
		h := must(holder.Acquire(t.Context(), "a"))(t)
		got := startWaiter(t, waiter, "a")
		awaitRenewals(t, holder)
		check(t, h.Err())
		check(t, h.Release(t.Context()))
		majoritytest.Granted(t, got)
		if failures := holder.Stats().KeepaliveFailures + waiter.Stats().KeepaliveFailures; failures > 0 {
			t.Errorf("%v: %d keepalives failed", pair, failures)
		}
	}
}

// awaitRenewals waits until a keepalive has begun and ended.
func awaitRenewals(t *testing.T, l *holdfast.EfficiencyLocker) {
	before := l.Stats().Keepalives
	testwait.Until(t, "two keepalives", func() bool { return l.Stats().Keepalives >= before+2 })
}

func TestConfinedUsers(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	s.Must("MSET holdfast:probe kept app:probe kept probe kept")
	for _, c := range []struct{ pattern, prefix, name string }{{"app:*", "app:", "a"}, {"app:*", "", "app:a"}, {"app:a", "", "app:a"}} {
		s.Must("ACL SETUSER app reset on >pw ~" + c.pattern + " " + leastRights)
		h := must(setup{addr: s.Addr, user: "app"}.locker(t, long, redislock.KeyPrefix(c.prefix)).Acquire(t.Context(), c.name))(t)
		held := s.Must("EXISTS app:a")
		check(t, h.Release(t.Context()))
		if left := s.Must("DBSIZE"); held != ":1" || left != ":3" {
			t.Errorf("%+v: the key existed %s times, and %s keys are left", c, held, left)
		}
	}
}

func TestKeysOfOtherProgramsAreBusy(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	l := setup{addr: s.Addr}.locker(t, long, redislock.KeyPrefix(""))
	other := must(l.Acquire(t.Context(), "other"))(t)
	for _, write := range [][]string{{"LPUSH", "a", "x"}, {"SET", "a", ""}, {"SET", "a", "a secret"}} {
		h := must(l.Acquire(t.Context(), "a"))(t)
		s.Must("DEL a")
		must(s.Do(write...))(t)
		before := s.Must("DUMP a")
		testwait.Until(t, "the loss", func() bool { return h.Err() != nil })
		check(t, h.Release(t.Context()))
		if _, err := l.TryAcquire(t.Context(), "a"); !errors.Is(err, holdfast.ErrBusy) || strings.Contains(err.Error(), "secret") {
			t.Errorf("%q: %v", write, err)
		}
		got := startWaiter(t, l, "a")
		if s.Must("DUMP a") != before || s.Must("PTTL a") != ":-1" {
			t.Errorf("%q: the key was changed", write)
		}
		s.Must("DEL a")
		majoritytest.Granted(t, got)
	}
	check(t, other.Err())
}

func TestStandaloneServerGetsBatches(t *testing.T) {
	server := redistest.Start(t)
	s := open(t, majoritytest.Connect(t, server.Addr), long)
	server.Must("CONFIG RESETSTAT")
	for lane := range uint32(10) {
		must(s.Acquire(t.Context(), driver.AcquireRequest{ID: driver.RequestID{Lane: lane, N: 1}, Lock: fmt.Sprint(lane)}))(t)
	}
	must(s.Keepalive(t.Context()))(t)
	check(t, s.End(t.Context()))
	if calls := regexp.MustCompile(`eval:calls=\d+`).FindString(server.Must("INFO commandstats")); calls != "eval:calls=12" {
		t.Errorf("ten acquires, a keepalive and the end took %s", calls)
	}
}
