//go:build integration

package foreign

import (
	"context"
	"database/sql"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/stdlib"

	"holdfast"
	"holdfast/engine/pglock"
	"holdfast/internal/testkit/drivertest"
	"holdfast/internal/testkit/partition"
	"holdfast/internal/testkit/pgtest"
	"holdfast/internal/testkit/testwait"
)

func startPostgres(t *testing.T) *pgtest.Cluster {
	c, err := pgtest.Start("wal_retrieve_retry_interval=100ms", "wal_keep_size=64MB")
	check(t, err)
	t.Cleanup(func() { _ = c.Stop() })
	return c
}

// execute runs statements, and returns how many rows the last one had.
func execute(t testing.TB, c *pgtest.Cluster, statements ...string) (rows int64) {
	t.Helper()
	db, err := sql.Open("pgx", c.DSN("postgres"))
	check(t, err)
	defer db.Close()
	for _, s := range statements {
		r, err := db.Exec(s)
		check(t, err)
		rows, _ = r.RowsAffected()
	}
	return rows
}

// A postgresPair is a primary and a streaming standby that can swap roles.
type postgresPair struct {
	servers [2]*pgtest.Cluster
	addrs   []string
	peers   *partition.Network
	primary int
}

func startPostgresPair(t *testing.T) *postgresPair {
	first := startPostgres(t)
	p := &postgresPair{servers: [2]*pgtest.Cluster{first, first.Standby(t)}, peers: partition.New()}
	t.Cleanup(p.peers.Close)
	for i, c := range p.servers {
		p.addrs = append(p.addrs, fmt.Sprint("127.0.0.1:", c.Port()))
		relay, err := p.peers.Relay(p.addrs[i], i, func([]byte) int { return 1 - i })
		check(t, err)
		// Isolate waits for traffic, of which an idle standby has only its status reports.
		execute(t, p.servers[1-i], `ALTER SYSTEM SET wal_receiver_status_interval = 1`,
			`ALTER SYSTEM SET primary_conninfo = 'postgres://postgres@`+relay+`'`, `SELECT pg_reload_conf()`)
	}
	return p
}

func (p *postgresPair) awaitStandby(t testing.TB, condition string) {
	testwait.Until(t, "a standby with "+condition, func() bool {
		return execute(t, p.servers[p.primary], `SELECT FROM pg_stat_replication WHERE `+condition) > 0
	})
}

func (p *postgresPair) promote(t testing.TB) {
	p.primary = 1 - p.primary
	execute(t, p.servers[p.primary], `SELECT pg_promote()`)
}

func (p *postgresPair) demote(t testing.TB, primary int) {
	p.awaitStandby(t, `state = 'streaming'`)
	check(t, p.servers[primary].Shutdown())
	p.promote(t)
	check(t, p.servers[primary].RunAsStandby())
}

// isolatePrimary leaves a server that looks writable, and whose commits hang.
func (p *postgresPair) isolatePrimary(t testing.TB, primary int) {
	execute(t, p.servers[primary], `ALTER SYSTEM SET synchronous_standby_names = '*'`, `SELECT pg_reload_conf()`)
	p.awaitStandby(t, `sync_state = 'sync' AND flush_lsn = pg_current_wal_flush_lsn()`)
	p.peers.Isolate(t, primary)
	p.promote(t)
}

func TestPostgresEndpoints(t *testing.T) {
	t.Parallel()
	p := startPostgresPair(t)
	const format = "postgres://postgres@%s/postgres?sslmode=disable"
	drivertest.Endpoints(t, drivertest.Deployment{
		Addrs: p.addrs, LeaderOnly: true, Leader: func(testing.TB) int { return p.primary },
		Demote: p.demote, IsolateFollower: p.peers.Isolate, IsolateLeader: p.isolatePrimary,
		Connectors: connectors(format, func(t testing.TB, endpoints []string, o *holdfast.Options) (*holdfast.EfficiencyLocker, error) {
			db, err := sql.Open("pgx", fmt.Sprintf(format, strings.Join(endpoints, ",")))
			if err != nil {
				return nil, err
			}
			t.Cleanup(func() { db.Close() })
			ctx, cancel := context.WithTimeout(t.Context(), o.OpenTimeout)
			defer cancel()
			return efficiency(pglock.New(ctx, db, &pglock.Options{Options: *o}))
		}),
	})
}

// While the primary is down the pool connects to the standby. It must leave it
// again, also behind an address that hides both servers.
func TestPostgresLeavesTheStandby(t *testing.T) {
	t.Parallel()
	p := startPostgresPair(t)
	balancer := drivertest.NewProxy(t, p.addrs[0])
	for i, hosts := range []string{strings.Join(p.addrs, ","), balancer.Addr()} {
		var onStandby, recovered atomic.Bool
		l, err := openURL(t, "postgres://postgres@"+hosts+"/postgres", &holdfast.Options{
			TTL: 2 * time.Minute, OpenTimeout: time.Minute, KeepaliveInterval: 100 * time.Millisecond, CallTimeout: 5 * time.Second,
			OnPulse: func(p holdfast.PulseInfo) {
				onStandby.CompareAndSwap(false, p.Err != nil && strings.Contains(p.Err.Error(), "25006"))
				recovered.Store(p.Err == nil)
			},
		})
		check(t, err)
		h, err := l.Acquire(t.Context(), fmt.Sprint("lock", i))
		check(t, err)
		p.awaitStandby(t, `state = 'streaming'`)
		balancer.Retarget(p.addrs[1])
		check(t, p.servers[0].Shutdown())
		testwait.Until(t, "a keepalive on the standby", onStandby.Load)
		check(t, p.servers[0].Run())
		balancer.Retarget(p.addrs[0])
		testwait.Until(t, "a keepalive on the primary", recovered.Load)
		check(t, h.Err())
	}
}

// The search for the primary knew no hosts if its short attempt to learn the pool's
// settings ended before it had dialed, as on a busy machine or with a slow password hook.
func TestPostgresSlowPoolFindsThePrimary(t *testing.T) {
	t.Parallel()
	primary := startPostgres(t)
	standby := primary.Standby(t)
	config, err := pgx.ParseConfig(fmt.Sprintf("postgres://postgres@127.0.0.1:%d,127.0.0.1:%d/postgres?sslmode=disable", standby.Port(), primary.Port()))
	check(t, err)
	db := stdlib.OpenDB(*config, stdlib.OptionBeforeConnect(func(ctx context.Context, _ *pgx.ConnConfig) error {
		select {
		case <-time.After(450 * time.Millisecond):
		case <-ctx.Done():
		}
		return ctx.Err()
	}))
	defer db.Close()
	l, err := pglock.New(t.Context(), db, &pglock.Options{Options: holdfast.Options{OpenTimeout: time.Minute}})
	check(t, err)
	check(t, l.Close(t.Context()))
}

func TestPostgresMistakes(t *testing.T) {
	t.Parallel()
	c := startPostgres(t)
	as := func(user string) string { return strings.Replace(c.TCP("postgres"), "postgres@", user+"@", 1) }
	wantRefusal(t, as("nobody"), holdfast.ErrDenied, `"nobody" does not exist`)
	wantRefusal(t, c.TCP("missing"), holdfast.ErrDenied, `"missing" does not exist`)
	execute(t, c, `CREATE ROLE app LOGIN`)
	wantRefusal(t, as("app"), holdfast.ErrDenied, "role app lacks CREATE on the database")
	check(t, lockOnce(t, as("postgres")))
	wantRefusal(t, as("app"), holdfast.ErrDenied, "permission denied for schema")
	execute(t, c, `GRANT USAGE ON SCHEMA holdfast TO app`, `GRANT ALL ON ALL TABLES IN SCHEMA holdfast TO app`)
	wantRefusal(t, as("app"), holdfast.ErrDenied, "engine install --job-role app")
	execute(t, c, `GRANT UPDATE ON holdfast.holdfast_token TO app`)
	check(t, lockOnce(t, as("app")))
	execute(t, c, `REVOKE INSERT ON holdfast.holdfast_ending FROM app`)
	wantRefusal(t, as("app"), holdfast.ErrDenied, "permission denied for holdfast.holdfast_ending")
}

func TestPostgresStandbyRefusesTheLogin(t *testing.T) {
	t.Parallel()
	primary := startPostgres(t)
	standby := primary.Standby(t)
	execute(t, primary, `CREATE ROLE app LOGIN SUPERUSER`) // which the standby never learns
	slow := drivertest.NewProxy(t, fmt.Sprint("127.0.0.1:", primary.Port()))
	slow.Delay(drivertest.ToClient, 250*time.Millisecond)
	_, err := openURL(t, fmt.Sprintf("postgres://app@%s,127.0.0.1:%d/postgres?sslmode=disable", slow.Addr(), standby.Port()), &holdfast.Options{OpenTimeout: time.Minute})
	check(t, err)
}
