package pglock

import (
	"context"
	"database/sql"
	sqldriver "database/sql/driver"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/stdlib"

	"holdfast"
	"holdfast/internal/base/endpoint"
	"holdfast/internal/base/pgsetup"
	"holdfast/internal/engine/pgruns"
)

const (
	// searchDelay is how long one server may take before the next is asked too.
	searchDelay = 250 * time.Millisecond
	// slowStatement is how long a statement may take before a search begins.
	slowStatement = 500 * time.Millisecond
	searchTimeout = 5 * time.Second
)

var (
	errReadOnly          = errors.New("the database cannot be written")
	errStandby           = fmt.Errorf("%w: %w: name the primary in the connection string", errReadOnly, pgsetup.ErrStandby)
	errReadOnlyByDefault = fmt.Errorf("%w: default_transaction_read_only is on: name the primary in the connection string, and a role that may write", errReadOnly)
	errReadOnlyForAll    = fmt.Errorf("%w: %w: name the primary in the connection string, or turn that setting off", errReadOnly, pgsetup.ErrReadOnlyForAll)
)

// A route is the pool that statements use. Normally it is the caller's. But pgx
// tries hosts strictly in order and takes the first that accepts the login, so
// one standby or silent host can keep that pool from the primary. The engine then
// opens a pool to the primary, with the same connection settings.
type route struct {
	db   *sql.DB
	addr endpoint.Address // zero for the caller's pool
	// ctx ends when the route is replaced, and with it the statements on it.
	ctx   context.Context
	close context.CancelFunc
}

// A probe fails if the engine cannot use a connection's server.
type probe func(context.Context, *pgx.Conn) error

// withConn calls f with a connection of db. It removes a connection to a standby
// from the pool, which would otherwise hand it out again.
func withConn(ctx context.Context, db *sql.DB, f func(*pgx.Conn) error) error {
	conn, err := db.Conn(ctx)
	if err != nil {
		return err
	}
	defer conn.Close()
	err = sql.ErrConnDone
	_ = conn.Raw(func(raw any) error { // its result only tells the pool to discard
		c, ok := raw.(*stdlib.Conn)
		if !ok {
			err = fmt.Errorf("%w: the database's driver is %T: want github.com/jackc/pgx/v5/stdlib", holdfast.ErrInvalid, db.Driver())
			return nil
		}
		if err = f(c.Conn()); errors.Is(err, errReadOnly) || pgsetup.SQLState(err) == readOnlyTransaction {
			_ = c.Conn().Close(ctx) // a pgxpool below db would keep it open
		}
		if c.Conn().IsClosed() {
			return sqldriver.ErrBadConn
		}
		return nil
	})
	return err
}

// connect finds the first route. A mistake that holds for all hosts ends it at once.
// After a refusal that may be one host's own (pg_hba.conf), the others get searchTimeout.
func (e *engine) connect(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var denial atomic.Pointer[error]
	var unreachable, readOnlyByDefault, readOnlyForAll atomic.Bool
	err := e.findPrimary(ctx, e.checkServer, func(err error) error {
		if code := pgsetup.SQLState(err); errors.Is(err, holdfast.ErrInvalid) || code == invalidPassword || code == unknownDatabase {
			return endpoint.Final(err)
		}
		if pgruns.IsDenied(err) && denial.CompareAndSwap(nil, &err) {
			time.AfterFunc(searchTimeout, cancel)
		}
		if !errors.Is(err, errReadOnly) {
			unreachable.Store(true)
		} else if errors.Is(err, errReadOnlyByDefault) {
			readOnlyByDefault.Store(true)
		} else if errors.Is(err, errReadOnlyForAll) {
			readOnlyForAll.Store(true)
		}
		return err
	})
	if denied := denial.Load(); err != nil && denied != nil && !errors.Is(err, holdfast.ErrInvalid) {
		return *denied
	}
	switch {
	case !errors.Is(err, errReadOnly) || unreachable.Load() || ctx.Err() != nil:
		return err
	case readOnlyByDefault.Load(): // no promotion will change that
		return fmt.Errorf("%w: %w", holdfast.ErrInvalid, errReadOnlyByDefault)
	case readOnlyForAll.Load():
		return fmt.Errorf("%w: %w", holdfast.ErrInvalid, errReadOnlyForAll)
	}
	return fmt.Errorf("%w: %w", holdfast.ErrInvalid, errStandby)
}

// whyReadOnly returns the error for a primary on which default_transaction_read_only is on.
func whyReadOnly(ctx context.Context, conn *pgx.Conn) error {
	var isOwn bool
	if err := conn.QueryRow(ctx, `SELECT `+pgsetup.IsOwnReadOnly, pgx.QueryExecModeExec).Scan(&isOwn); err == nil && !isOwn {
		return errReadOnlyForAll
	}
	return errReadOnlyByDefault
}

// search looks for a better route in the background, if there can be one.
func (e *engine) search() {
	hosts := hostsOf(e.config.Load())
	if len(hosts) == 1 && (!endpoint.IsName(hosts[0]) || e.command.OneServer && strings.HasPrefix(hosts[0], "localhost:")) || !e.searching.CompareAndSwap(false, true) {
		return
	}
	go func() {
		defer e.searching.Store(false)
		ctx, cancel := context.WithTimeout(e.open, searchTimeout)
		defer cancel()
		// This commit fails on a standby, and hangs on a primary that has lost its synchronous standby.
		write := pgruns.InSchema(`SELECT @.holdfast_touch()`, e.schema)
		_ = e.findPrimary(ctx, func(ctx context.Context, c *pgx.Conn) error { // the next failed statement searches again
			_, err := c.Exec(ctx, write)
			return err
		}, func(err error) error { return err })
	}()
}

// findPrimary switches to the first route that passes check. It prefers the
// caller's pool. Each failure passes through failed.
func (e *engine) findPrimary(ctx context.Context, check probe, failed func(error) error) error {
	try := func(ctx context.Context, a endpoint.Address) (*route, error) {
		r := e.newRoute(a)
		if err := e.probe(ctx, r.db, check); err != nil {
			r.close()
			return nil, failed(err)
		}
		return r, nil
	}
	discard := func(r *route) { r.close() }
	found, err := endpoint.Race(ctx, 2, searchDelay, func(ctx context.Context, i int) (*route, error) {
		if i == 0 {
			return try(ctx, endpoint.Address{})
		}
		if e.command.OneServer && e.route.Load() == nil { // later, its name may get other addresses
			return nil, endpoint.ErrNoAlternative
		}
		e.learnConfig(ctx)
		hosts := hostsOf(e.config.Load())
		return endpoint.Find(ctx, hosts, searchDelay, func(ctx context.Context, a endpoint.Address) (*route, error) {
			if len(hosts) == 1 && !a.Resolved() {
				return nil, endpoint.ErrNoAlternative // the same as the caller's pool
			}
			return try(ctx, a)
		}, discard)
	}, discard)
	if err != nil {
		return err
	}
	if old := e.route.Load(); old != nil && old.addr == found.addr {
		found.close()
	} else if e.route.Store(found); old != nil {
		time.AfterFunc(time.Second, old.close) // its statements may only be slow
	}
	return nil
}

// learnConfig gets the settings of the caller's pool from a short attempt to connect, whose
// error has them too. An attempt that ends before it has dialed is repeated with more time.
func (e *engine) learnConfig(ctx context.Context) {
	for limit, timedOut := searchDelay/5, true; timedOut && e.config.Load() == nil && ctx.Err() == nil; limit *= 2 {
		short, cancel := context.WithTimeout(ctx, limit)
		_ = e.probe(short, e.db, func(context.Context, *pgx.Conn) error { return nil })
		timedOut = short.Err() != nil
		cancel()
	}
}

// probe runs check on db. It keeps the newest settings of the caller's pool, whose
// password or certificate may change.
func (e *engine) probe(ctx context.Context, db *sql.DB, check probe) error {
	err := withConn(ctx, db, func(c *pgx.Conn) error {
		if db == e.db {
			e.config.Store(&c.Config().Config)
		}
		return check(ctx, c)
	})
	if failed, ok := errors.AsType[*pgconn.ConnectError](err); ok && db == e.db {
		e.config.Store(failed.Config)
	}
	return err
}

func (e *engine) newRoute(a endpoint.Address) *route {
	r := &route{db: e.db, addr: a}
	r.ctx, r.close = context.WithCancel(e.open)
	if a == (endpoint.Address{}) {
		return r
	}
	r.db = stdlib.OpenDB(pgx.ConnConfig{}, stdlib.OptionBeforeConnect(func(_ context.Context, c *pgx.ConnConfig) error {
		parsed, err := pgx.ParseConfig("sslmode=disable") // pgx accepts only a ConnConfig that it made
		if err != nil {
			return err
		}
		*c = *parsed
		c.Config = *e.config.Load().Copy()
		return restrict(&c.Config, a)
	}))
	r.db.SetMaxOpenConns(e.db.Stats().MaxOpenConnections)
	context.AfterFunc(r.ctx, func() { r.db.Close() })
	return r
}

// restrict makes c connect to a only.
func restrict(c *pgconn.Config, a endpoint.Address) error {
	ways := slices.DeleteFunc(targetsOf(c), func(f *pgconn.FallbackConfig) bool { return hostOf(f) != a.Endpoint })
	if len(ways) == 0 {
		return fmt.Errorf("%s is no longer one of the pool's hosts", a.Endpoint)
	}
	c.Host, c.Port, c.TLSConfig, c.Fallbacks = ways[0].Host, ways[0].Port, ways[0].TLSConfig, ways[1:]
	c.OnNotification = nil // it belongs to the connection that c came from
	if a.Resolved() {
		c.LookupFunc = func(context.Context, string) ([]string, error) { return []string{a.Addr}, nil }
	}
	return nil
}

// targetsOf lists what pgx tries. A host appears twice if TLS is optional.
func targetsOf(c *pgconn.Config) []*pgconn.FallbackConfig {
	return append([]*pgconn.FallbackConfig{{Host: c.Host, Port: c.Port, TLSConfig: c.TLSConfig}}, c.Fallbacks...)
}

func hostOf(f *pgconn.FallbackConfig) string {
	return net.JoinHostPort(f.Host, strconv.Itoa(int(f.Port)))
}

func hostsOf(c *pgconn.Config) (hosts []string) {
	if c == nil {
		return nil
	}
	for _, f := range targetsOf(c) {
		hosts = append(hosts, hostOf(f))
	}
	return slices.Compact(hosts)
}
