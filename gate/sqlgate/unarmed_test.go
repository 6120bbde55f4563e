//go:build integration

package sqlgate_test

import (
	"context"
	"database/sql"
	"net"
	"sync/atomic"
	"testing"

	"github.com/go-sql-driver/mysql"

	"holdfast/fence"
	"holdfast/gate/sqlgate"
	"holdfast/internal/testkit/testutil"
)

func (s tester) wantKind(what string, err error, want fence.Kind) {
	s.Helper()
	if fence.KindOf(err) != want || (err == nil) != (want == fence.KindNone) {
		s.Errorf("%s: got %v, want kind %s", what, err, want)
	}
}

// checkUnarmed offers 34 through write to a gate that is armed with 33.
func (s tester) checkUnarmed(arm func(context.Context, fence.Token) error, write func(fence.Token) error) {
	s.Helper()
	s.must(arm(s.Context(), token(33)))
	s.wantKind("an armed token", write(token(33)), fence.KindNone)
	err := write(token(34))
	s.wantKind("an unarmed token", err, fence.KindUnarmed)
	s.wantText(err, "read only after")
	s.wantKind("the same token again", write(token(34)), fence.KindUnarmed)
	s.wantKind("the lower token", write(token(33)), fence.KindStale)
	s.must(arm(s.Context(), token(34)))
	s.wantKind("the token after arming", write(token(34)), fence.KindNone)
}

func nothingInTx(context.Context, *sql.Tx) error { return nil }

// Do armed the gate, so its caller could overwrite what an older holder wrote after the caller had read.
func TestUnarmedTokenMakesLowerOnesStale(t *testing.T) {
	for name, newShop := range map[string]func(*testing.T) serverShop{"PostgreSQL": onPostgres, "MariaDB": onMariaDB} {
		t.Run(name, func(t *testing.T) {
			s := newShop(t)
			s.checkUnarmed(s.gate.Arm, func(offered fence.Token) error {
				return s.gate.Do(t.Context(), offered, nil, func(ctx context.Context, tx anyTx) error { return put(ctx, tx, offered.Number, "v") })
			})
			s.wantValues("v", "v")
		})
	}
	t.Run("DoTx", func(t *testing.T) {
		s := newPGShop(t, "")
		s.checkUnarmed(s.gate.Arm, func(offered fence.Token) error {
			return s.gate.DoTx(t.Context(), testutil.Must(s.db.Begin())(t), offered, nothingInTx)
		})
	})
	t.Run("Carry", func(t *testing.T) {
		a := newApp(t)
		first, carried := a.goGate(a.db, "prices"), a.goGate(a.db, "invoices")
		a.must(first.Arm(t.Context(), tokenOf("prices", 1)))
		a.checkUnarmed(carried.Arm, func(offered fence.Token) error {
			return first.Do(t.Context(), tokenOf("prices", 1), nil, func(ctx context.Context, tx *sql.Tx) error { return carried.Carry(ctx, tx, offered) })
		})
	})
}

func TestMySQLUnarmedTokenMakesLowerOnesStale(t *testing.T) {
	onBoth(t, func(s *mysqlShop) {
		s.checkUnarmed(s.gate.Arm, func(offered fence.Token) error { return s.gate.Do(s.Context(), offered, nil, nothingInTx) })
		prices := s.open("prices")
		s.must(prices.Arm(s.Context(), tokenOf("prices", 1)))
		carry := func(ctx context.Context, tx *sql.Tx) error { return prices.Carry(ctx, tx, tokenOf("prices", 2)) }
		s.wantKind("Carry", s.gate.Do(s.Context(), token(34), nil, carry), fence.KindUnarmed)
		s.wantKind("below the carried token", prices.Do(s.Context(), tokenOf("prices", 1), nil, nothingInTx), fence.KindStale)
	})
}

// The commit raised the mark of a lock from a template.
func TestLockTemplateRefusesAnUnarmedToken(t *testing.T) {
	a := newApp(t)
	a.must(sqlgate.GuardGroups(t.Context(), a.db, a.schema, "counter", "counter/{id}"))
	s := a.connect()
	for i, add := range []func(fence.Token) string{a.carry, func(t fence.Token) string { return a.fence(t) }} {
		offered := tokenOf("counter/1", uint64(i+1))
		write := add(offered) + "; " + increment
		s.fails("holdfast_arm.*read only after.*ZHF19", write)
		a.wantCounter(i)
		s.run(a.arm(offered), write)
		a.wantCounter(i + 1)
	}
}

// A countedConn counts the requests of a connection.
type countedConn struct {
	net.Conn
	requests *atomic.Int64
}

func (c countedConn) Write(data []byte) (int, error) {
	c.requests.Add(1)
	return c.Conn.Write(data)
}

// These are the numbers of 0.13.0. TestPostgresRoundTrips has PostgreSQL's.
func TestArmedWriteOnMySQLTakesNoMoreRoundTrips(t *testing.T) {
	s := newMariaShop(t)
	s.must(sqlgate.InstallMySQL(t.Context(), s.admin))
	var requests atomic.Int64
	config := testutil.Must(mysql.ParseDSN(s.dsn))(t)
	config.DialFunc = func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := new(net.Dialer).DialContext(ctx, network, address)
		return countedConn{conn, &requests}, err
	}
	db := sql.OpenDB(testutil.Must(mysql.NewConnector(config))(t))
	defer db.Close()
	shared, joining := s.another(db), testutil.Must(sqlgate.NewMySQL(t.Context(), db, mariaConfig()))(t)
	for i, c := range []struct {
		gate  anyGate
		first int64 // after arming
		later int64
	}{
		{adapt(mariaGate{MariaDB: shared}, shared.Do), 4, 2},
		{adapt(mysqlGate{MySQL: joining}, joining.Do), 6, 6},
	} {
		offered := token(uint64(i + 1))
		s.must(c.gate.Arm(t.Context(), offered))
		for _, most := range []int64{c.first, c.later} {
			requests.Store(0)
			s.must(c.gate.Do(t.Context(), offered, nil, func(context.Context, anyTx) error { return nil }))
			if got := requests.Load(); got > most {
				t.Errorf("gate %d: a write took %d round trips, want at most %d", i, got, most)
			}
		}
	}
}
