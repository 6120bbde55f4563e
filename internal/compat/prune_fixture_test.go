//go:build integration

package compat

import (
	"context"
	"database/sql"
	"fmt"
	"path"
	"strings"
	"testing"
	"time"

	"holdfast"
	"holdfast/engine/cluster"
	"holdfast/fence"
	"holdfast/gate/sqlgate"
	"holdfast/internal/cli/prune"
	"holdfast/internal/testkit/mariatest"
	"holdfast/internal/testkit/pgtest"
	"holdfast/server"
)

// A prunable is a database and the lock service of its holders.
type prunable struct {
	t        *testing.T
	kind     string
	dsn, url string // for the driver, and for the command
	db       *sql.DB
	mysql    *mariatest.Server // nil for PostgreSQL
	server   *server.Server
	client   *cluster.Client
}

func newPrunable(t *testing.T, kind string) *prunable {
	p := &prunable{t: t, kind: kind, server: serve(t, t.TempDir())}
	p.client = connect(t, p.server, "")
	switch kind {
	case "mysql":
		p.mysql = mariatest.SharedMySQL(t)
	case "mariadb":
		p.mysql = mariatest.Shared(t)
	}
	p.useNewDatabase()
	return p
}

func (p *prunable) useNewDatabase() {
	if p.mysql == nil {
		p.dsn = pgtest.Shared(p.t).Database(p.t) + "&search_path=public,holdfast"
		p.url = p.dsn
	} else {
		p.dsn = p.mysql.Database(p.t)
		p.url = p.mysql.URL(path.Base(p.dsn))
	}
	p.db = p.connect()
}

// libpq returns the DSN for PostgreSQL's own programs.
func (p *prunable) libpq() string { return strings.Split(p.dsn, "&search_path")[0] }

func eachPrunable(t *testing.T, test func(*testing.T, *prunable)) {
	for _, kind := range []string{"postgres", "mysql", "mariadb"} {
		t.Run(kind, func(t *testing.T) { test(t, newPrunable(t, kind)) })
	}
}

// either returns the text for this database.
func (p *prunable) either(postgres, mysql string) string {
	if p.mysql == nil {
		return postgres
	}
	return mysql
}

func (p *prunable) connect() *sql.DB { return openDB(p.t, p.either("pgx", "mysql"), p.dsn) }

func (p *prunable) install() {
	if p.mysql == nil {
		check(p.t, sqlgate.Install(p.t.Context(), p.db, sqlgate.Config{}))
	} else {
		check(p.t, sqlgate.InstallMySQL(p.t.Context(), p.db))
	}
}

func (p *prunable) count(from string) (n int) {
	p.t.Helper()
	check(p.t, p.db.QueryRow("SELECT count(*) FROM "+from).Scan(&n))
	return n
}

func (p *prunable) hold(lock string) *holdfast.Grant {
	g := must(p.client.Acquire(p.t.Context(), lock, cluster.AcquireOptions{}))(p.t)
	p.t.Cleanup(func() { _ = g.Release(context.Background()) })
	return g
}

// ended returns the token of a grant that was released.
func (p *prunable) ended(lock string) fence.Token {
	g := p.hold(lock)
	check(p.t, g.Release(p.t.Context()))
	return g.Token()
}

// marked is ended for a token that has armed the gate.
func (p *prunable) marked(lock string) fence.Token {
	t := p.ended(lock)
	check(p.t, p.arm(t))
	return t
}

// arm calls the procedure that Python, TypeScript, Java and plain SQL use.
func (p *prunable) arm(t fence.Token) error {
	_, err := p.db.Exec(fmt.Sprintf(p.either(`CALL holdfast_arm('%[2]s', '10 ms')`, `CALL holdfast_arm(x'%x', '%s')`), t.Lock, t))
	return err
}

func (p *prunable) wantStale(what string, err error) {
	p.t.Helper()
	if sqlgate.RefusalKind(err) != fence.KindStale {
		p.t.Errorf("%s: got %v, want a stale token", what, err)
	}
}

// A goGate is one of the Go gates, with a function that commits an empty fenced transaction.
type goGate struct {
	move  func(context.Context, fence.Move) error
	write func(fence.Token) error
}

func newGoGate[Tx any](g interface {
	Move(context.Context, fence.Move) error
	Do(context.Context, fence.Token, *sql.TxOptions, func(context.Context, Tx) error) error
}) goGate {
	return goGate{g.Move, func(t fence.Token) error {
		return g.Do(context.Background(), t, nil, func(context.Context, Tx) error { return nil })
	}}
}

func (p *prunable) open(lock string) goGate {
	c := sqlgate.Config{Lock: lock, Bound: time.Minute, Logger: quiet}
	switch p.kind {
	case "mysql":
		return newGoGate(must(sqlgate.NewMySQL(p.t.Context(), p.db, c))(p.t))
	case "mariadb": // it sends its own statements
		return newGoGate(must(sqlgate.NewMariaDB(p.t.Context(), p.db, c))(p.t))
	}
	return newGoGate(must(sqlgate.NewPostgres(p.t.Context(), p.db, c))(p.t))
}

func (p *prunable) job(prefix string) prune.Job {
	j := prune.Job{
		Service: prune.Cluster{Client: p.client}, Prefix: prefix, Wait: time.Minute, Pause: 10 * time.Millisecond,
		Progress: func(prune.Result) {}, Waiting: func(error) {},
	}
	if p.mysql == nil {
		j.Store = must(prune.NewPostgres(p.t.Context(), p.connect(), sqlgate.DefaultSchema))(p.t)
	} else {
		j.Store = must(prune.NewMySQL(p.t.Context(), p.connect()))(p.t)
	}
	return j
}

// prune compares all of the result but its floor.
func (p *prunable) prune(prefix string, want prune.Result) prune.Floor {
	p.t.Helper()
	got := must(p.job(prefix).Run(p.t.Context()))(p.t)
	want.Floor = got.Floor
	if got != want {
		p.t.Fatalf("prune %q: got %+v, want %+v", prefix, got, want)
	}
	return got.Floor
}

func (p *prunable) command(binary string, flags ...string) []string {
	return append([]string{binary, "gate", "prune", "--server", p.server.Addr(), "--dsn", p.url}, flags...)
}
