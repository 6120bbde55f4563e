//go:build integration

package foreign

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"

	"holdfast"
	"holdfast/engine/etcdlock"
	"holdfast/engine/pglock"
	"holdfast/fence"
	"holdfast/internal/driver"
	"holdfast/internal/harness/proc"
	"holdfast/internal/testkit/drivertest"
	"holdfast/internal/testkit/lockertest"
	"holdfast/internal/testkit/testutil"
	"holdfast/internal/testkit/testwait"
)

const observedLock = "team/leader"

type observeFunc = func(context.Context, string, driver.SeeHolder) error

// An observed is a lock system with the two kinds of follower: a locker, and the command's observer.
type observed struct {
	*testing.T
	url    string
	locker *holdfast.FencedLocker
	log    proc.Buffer
	seen   [2]atomic.Pointer[driver.ObservedHolder]

	stop, start func()
}

func (o *observed) logger() *slog.Logger { return slog.New(slog.NewTextHandler(&o.log, nil)) }

var observedSystems = map[string]func(o *observed){
	"postgres": func(o *observed) {
		c := startPostgres(o.T)
		o.usePostgres(c.TCP("postgres"))
		o.stop, o.start = func() { check(o, c.End()) }, func() { check(o, c.Run()) }
	},
	"pgbouncer": func(o *observed) {
		c := startPostgres(o.T)
		b := testutil.Must(c.StartBouncer())(o)
		o.Cleanup(func() { _ = b.Close() })
		o.usePostgres("postgres://postgres@127.0.0.1:" + b.Port() + "/postgres")
		o.stop = func() { check(o, errors.Join(b.Stop(), c.End())) }
		o.start = func() { check(o, errors.Join(c.Run(), b.Serve())) }
	},
	"etcd": func(o *observed) {
		c := startEtcd(o.T)
		o.url = "etcd://" + strings.Join(c.Endpoints(), ",")
		// This is the back-off that a long outage leaves behind.
		late := grpc.WithConnectParams(grpc.ConnectParams{Backoff: backoff.Config{BaseDelay: time.Hour, MaxDelay: time.Hour}, MinConnectTimeout: time.Minute})
		client := testutil.Must(clientv3.New(clientv3.Config{Endpoints: c.Endpoints(), Logger: zap.NewNop(), DialOptions: []grpc.DialOption{late}}))(o)
		o.Cleanup(func() { client.Close() })
		o.locker = testutil.Must(etcdlock.New(client, "holdfast/", &holdfast.Options{Logger: o.logger()}))(o)
		o.stop, o.start = c.KillAll, func() { c.Restart(o) }
	},
}

func (o *observed) usePostgres(url string) {
	o.url = url
	o.locker = testutil.Must(pglock.Connect(o.Context(), url, &pglock.Options{Options: holdfast.Options{OpenTimeout: time.Minute, Logger: o.logger()}}))(o)
}

// follow starts both followers, and returns when they have seen that the lock is free.
func (o *observed) follow() {
	var followers sync.WaitGroup
	o.Cleanup(func() {
		followers.Wait()
		if n := o.locker.Stats().Sessions; n != 0 {
			o.Errorf("the follower has opened %d sessions", n)
		}
		_ = lockertest.Close(o.locker)
	})
	command := testutil.Must(Parse(o.url, nil))(o).Observer(o.logger())
	for i, follow := range []observeFunc{o.locker.Observe, command.Observe} {
		followers.Go(func() {
			err := follow(o.Context(), observedLock, func(token fence.Token, label, host string, _ []byte) bool {
				o.seen[i].Store(&driver.ObservedHolder{Token: token, Label: label, Host: host})
				return true
			})
			if o.Context().Err() == nil {
				o.Errorf("follower %d has ended: %v", i, err)
			}
		})
	}
	o.await("the start", driver.ObservedHolder{})
}

// await waits until both followers see a holder. Package observe tests the exact delay in virtual time.
func (o *observed) await(after string, want driver.ObservedHolder) {
	o.Helper()
	began := time.Now()
	for i := range o.seen {
		testwait.Until(o, fmt.Sprintf("follower %d to see %+v", i, want), func() bool {
			seen := o.seen[i].Load()
			return seen != nil && *seen == want
		})
	}
	o.Logf("both followers were up to date %v after %s", time.Since(began).Round(time.Millisecond), after)
}

func (o *observed) candidate(label string) *holdfast.FencedLocker {
	line := testutil.Must(testutil.Must(Parse(o.url, nil))(o).Open(o.Context(), &holdfast.Options{TTL: time.Hour, OpenTimeout: time.Minute, Label: label, Host: "host-" + label}))(o)
	o.Cleanup(func() { _ = lockertest.Close(line) })
	return line.Fenced
}

// lead lets a new candidate take the lock, and waits until the followers know.
func (o *observed) lead(label string) *holdfast.Grant {
	g := testutil.Must(o.candidate(label).Acquire(o.Context(), observedLock))(o)
	o.await("the grant to "+label, driver.ObservedHolder{Token: g.Token(), Label: label, Host: "host-" + label})
	return g
}

func eachObserved(t *testing.T, test func(*observed)) {
	for name, setUp := range observedSystems {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			o := &observed{T: t}
			setUp(o)
			o.follow()
			test(o)
		})
	}
}

func TestObserversSeeTheHolderAndNoWaiter(t *testing.T) {
	t.Parallel()
	eachObserved(t, func(o *observed) {
		first := testutil.Must(o.candidate("first").Acquire(o.Context(), observedLock))(o)
		waiter, queued, granted := o.candidate("second"), make(chan struct{}, 1), make(chan *holdfast.Grant, 1)
		go func() {
			g, _ := waiter.Acquire(o.Context(), observedLock, holdfast.Queued(queued))
			granted <- g
		}()
		<-queued
		check(o, o.locker.Observe(o.Context(), observedLock, func(token fence.Token, label, host string, value []byte) bool {
			if token != first.Token() || label != "first" || host != "host-first" || value != nil {
				o.Errorf("got %v, %q, %q and %q; want the first holder, %v", token, label, host, value, first.Token())
			}
			return false
		}))
		check(o, first.Release(o.Context()))
		o.await("a handover", driver.ObservedHolder{Token: (<-granted).Token(), Label: "second", Host: "host-second"})
	})
}

func TestObserversOutlastARestart(t *testing.T) {
	t.Parallel()
	eachObserved(t, func(o *observed) {
		check(o, o.lead("the first").Release(o.Context()))
		o.await("a release", driver.ObservedHolder{})
		o.stop()
		testwait.Until(o, "a warning of each follower", func() bool { return strings.Count(o.log.String(), "cannot read the lock's holder") >= 2 })
		<-time.After(firstAnswerTimeout) // it must no longer apply
		o.start()
		o.lead("the one after the restart")
	})
}

// The former primary stays reachable as a standby that follows nobody.
func TestObserversFollowAFailover(t *testing.T) {
	t.Parallel()
	p, o := startPostgresPair(t), &observed{T: t}
	o.usePostgres("postgres://postgres@" + strings.Join(p.addrs, ",") + "/postgres?sslmode=disable")
	o.follow()
	check(t, o.lead("the first").Release(t.Context()))
	p.demote(t, 0)
	o.lead("the one after the failover")
}

func TestObserverOfPostgresOnlyReads(t *testing.T) {
	t.Parallel()
	c := startPostgres(t)
	o := &observed{T: t, url: c.TCP("postgres")}
	look := func(user string) (token fence.Token, err error) {
		s := testutil.Must(Parse(strings.Replace(o.url, "postgres@", user+"@", 1), nil))(t)
		err = s.Observer(o.logger()).Observe(t.Context(), observedLock, func(seen fence.Token, _, _ string, _ []byte) bool {
			token = seen
			return false
		})
		return token, err
	}
	if token, err := look("postgres"); err != nil || !token.IsZero() || execute(t, c, `SELECT FROM pg_namespace WHERE nspname = 'holdfast'`) != 0 {
		t.Errorf("an unused database: got %v and %v, or the schema was created", token, err)
	}
	g := testutil.Must(o.candidate("a").Acquire(t.Context(), observedLock))(t)
	execute(t, c, `CREATE ROLE reader LOGIN`, `ALTER ROLE reader SET default_transaction_read_only = on`)
	if _, err := look("reader"); driver.KindOf(err) != driver.Denied {
		t.Errorf("a role without rights: got %v", err)
	}
	execute(t, c, `GRANT USAGE ON SCHEMA holdfast TO reader`, `GRANT SELECT ON ALL TABLES IN SCHEMA holdfast TO reader`)
	if token, err := look("reader"); err != nil || token != g.Token() {
		t.Errorf("a role that may read: got %v and %v, want %v", token, err, g.Token())
	}
	execute(t, c, `UPDATE holdfast.holdfast_session SET ttl = '-1 s'`)
	if token, err := look("reader"); err != nil || !token.IsZero() {
		t.Errorf("an expired session: got %v and %v", token, err)
	}

	check(t, errors.Join(c.Shutdown(), c.RunAsStandby()))
	db := testutil.Must(sql.Open("pgx", o.url))(t)
	defer db.Close()
	_, err := testutil.Must(Parse(o.url, nil))(t).kind.(*postgres).store(db, "").ReadHolder(t.Context(), observedLock)
	if driver.KindOf(err) != driver.Unavailable || !strings.Contains(err.Error(), "standby") {
		t.Errorf("a standby: got %v", err)
	}
}

func TestObserverGivesUpOnASilentSystem(t *testing.T) {
	t.Parallel()
	silent := drivertest.NewProxy(t, startEtcd(t).Endpoints()[0])
	silent.Cut()
	s := testutil.Must(Parse("etcd://"+silent.Addr(), nil))(t)
	if err := s.Observer(slog.New(slog.DiscardHandler)).Observe(t.Context(), observedLock, nil); driver.KindOf(err) != driver.Unavailable {
		t.Errorf("got %v, want an outage", err)
	}
}
