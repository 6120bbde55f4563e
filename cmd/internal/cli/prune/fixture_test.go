//go:build integration

package prune_test

import (
	"bytes"
	"context"
	"database/sql"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"path"
	"strconv"
	"strings"
	"testing"
	"time"

	"holdfast"
	"holdfast/cmd/internal/cli/prune"
	"holdfast/engine/cluster"
	"holdfast/fence"
	"holdfast/gate/sqlgate"
	"holdfast/internal/server"
	"holdfast/internal/testkit/lockertest"
	"holdfast/internal/testkit/mariatest"
	"holdfast/internal/testkit/pgtest"
	"holdfast/internal/testkit/servertest"
	"holdfast/internal/testkit/testutil"
)

func TestMain(m *testing.M) { os.Exit(mariatest.Main(func() int { return pgtest.Main(m) })) }

var check = testutil.Check

func must[T any](v T, err error) func(testing.TB) T { return testutil.Must(v, err) }

// run returns the output of a command that must succeed.
func run(t *testing.T, stdin []byte, args ...string) []byte {
	t.Helper()
	var stderr bytes.Buffer
	cmd := exec.CommandContext(t.Context(), args[0], args[1:]...)
	cmd.Stdin, cmd.Stderr = bytes.NewReader(stdin), &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%v: %v\n%s", args, err, &stderr)
	}
	return out
}

// connect returns a client that presents a bearer token, unless that is empty.
func connect(t *testing.T, s *servertest.Server, bearer string) *cluster.Client {
	c := must(cluster.Dial(t.Context(), s.Addr(), &cluster.Options{TTL: time.Hour, OpenTimeout: time.Minute, AuthToken: bearer}))(t)
	t.Cleanup(func() { _ = lockertest.Close(c) })
	return c
}

// foreignToken returns a token of another service.
func foreignToken(lock string, number uint64) fence.Token {
	return fence.Token{Domain: fence.Domain{1}, Incarnation: 1, Lock: lock, Mode: fence.Exclusive, Number: number}
}

// A prunable is a database and the lock service of its holders.
type prunable struct {
	t        *testing.T
	kind     string
	dsn, url string // for the driver, and for the command
	db       *sql.DB
	mysql    *mariatest.Server // nil for PostgreSQL
	server   *servertest.Server
	client   *cluster.Client
}

func newPrunable(t *testing.T, kind string) *prunable {
	p := &prunable{t: t, kind: kind, server: servertest.Start(t, server.Config{})}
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

// mysqlClient runs one of MariaDB's client programs on the database.
func (p *prunable) mysqlClient(stdin []byte, program string) []byte {
	return run(p.t, stdin, program, "--no-defaults", "--skip-ssl", "-uroot", "-h127.0.0.1", "-P"+strconv.Itoa(p.mysql.Port()), path.Base(p.dsn))
}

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

func (p *prunable) connect() *sql.DB { return testutil.OpenDB(p.t, p.either("pgx", "mysql"), p.dsn) }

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
	c := sqlgate.Config{Lock: lock, Bound: time.Minute, Logger: slog.New(slog.DiscardHandler)}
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
