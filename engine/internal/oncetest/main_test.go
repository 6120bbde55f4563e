//go:build integration

package oncetest

import (
	"context"
	"os"
	"testing"
	"time"

	"holdfast"
	"holdfast/engine/cluster"
	"holdfast/engine/memlock"
	"holdfast/engine/pglock"
	"holdfast/fence"
	"holdfast/internal/engine/pgruns"
	"holdfast/internal/server"
	"holdfast/internal/testkit/lockertest"
	"holdfast/internal/testkit/pgtest"
	"holdfast/internal/testkit/servertest"
	"holdfast/internal/testkit/testutil"
)

func TestMain(m *testing.M) { os.Exit(pgtest.Main(m)) }

// A service is a new, empty instance of one engine.
type service struct {
	name    string
	address string // empty for memlock
	connect func() *holdfast.FencedLocker
	revoke  func(fence.Token)
}

// options has a lease that outlasts any stall, and frequent keepalives that report a revocation soon.
var options = holdfast.Options{TTL: 10 * time.Minute, KeepaliveInterval: 50 * time.Millisecond, CallTimeout: time.Minute, OpenTimeout: time.Minute, Label: "job"}

var engines = map[string]func(*testing.T) service{"server": startServer, "pglock": startPostgres, "memlock": startMemory}

// onEachEngine runs a parallel subtest on each engine.
func onEachEngine(t *testing.T, test func(*testing.T, service)) {
	for name, start := range engines {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := start(t)
			s.name = name
			test(t, s)
		})
	}
}

func closeLater[C interface{ Close(context.Context) error }](t *testing.T, c C) C {
	t.Cleanup(func() { _ = lockertest.Close(c) })
	return c
}

func startServer(t *testing.T) service {
	address := servertest.Start(t, server.Config{}).Addr()
	dial := func() *cluster.Client {
		return closeLater(t, testutil.Must(cluster.Dial(t.Context(), address, &cluster.Options{
			TTL: options.TTL, KeepaliveInterval: options.KeepaliveInterval, CallTimeout: options.CallTimeout, OpenTimeout: options.OpenTimeout, Label: options.Label,
		}))(t))
	}
	return service{
		address: address,
		connect: func() *holdfast.FencedLocker { return dial().Locker() },
		revoke: func(token fence.Token) {
			testutil.Must(dial().Revoke(t.Context(), token.Lock, token.Number, cluster.RevokeOptions{Now: true, By: "test"}))(t)
		},
	}
}

func startPostgres(t *testing.T) service {
	address := pgtest.Shared(t).Database(t)
	return service{
		address: address,
		connect: func() *holdfast.FencedLocker {
			return closeLater(t, testutil.Must(pglock.Connect(t.Context(), address, &pglock.Options{Options: options}))(t))
		},
		revoke: func(token fence.Token) {
			store := pgruns.Store{DB: testutil.OpenDB(t, "pgx", address), Schema: pglock.DefaultSchema}
			testutil.Check(t, store.Require(t.Context()))
			testutil.Must(store.DB.Exec(`SELECT holdfast.holdfast_revoke($1, $2, 'test', true)`, token.Lock, int64(token.Number)))(t)
		},
	}
}

func startMemory(t *testing.T) service {
	memory := memlock.New(nil)
	t.Cleanup(memory.Close)
	return service{
		connect: func() *holdfast.FencedLocker { return closeLater(t, testutil.Must(memory.Locker(&options))(t)) },
		revoke:  func(token fence.Token) { testutil.Must(memory.Revoke(token.Lock, token.Number, true, "test"))(t) },
	}
}
