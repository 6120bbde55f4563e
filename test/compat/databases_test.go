//go:build integration

package compat

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"os"
	"os/exec"
	"path"
	"strconv"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"holdfast"
	"holdfast/engine/pglock"
	"holdfast/engine/redislock"
	"holdfast/fence"
	"holdfast/gate/door"
	"holdfast/gate/redisgate"
	"holdfast/gate/sqlgate"
	"holdfast/internal/testkit/mariatest"
	"holdfast/internal/testkit/pgtest"
	"holdfast/internal/testkit/redistest"
)

func TestMain(m *testing.M) { os.Exit(mariatest.Main(func() int { return pgtest.Main(m) })) }

// run returns the output of a command that must succeed.
func run(t *testing.T, stdin []byte, args ...string) []byte {
	t.Helper()
	var stderr bytes.Buffer
	cmd := exec.CommandContext(t.Context(), args[0], args[1:]...)
	cmd.Stdin, cmd.Stderr = bytes.NewReader(stdin), &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%v: %v\n%s%s", args, err, out, &stderr)
	}
	return out
}

// fixturePostgres returns a new database with a dump of testdata loaded.
func (r release) fixturePostgres(t *testing.T, name string, write func(t *testing.T, dsn string)) string {
	dump := r.fixture(t, name+".pgdump", func() []byte {
		dsn := pgtest.Shared(t).Database(t)
		t.Run("record", func(t *testing.T) { write(t, dsn) })
		return run(t, nil, "pg_dump", "--format=custom", dsn)
	})
	dsn := pgtest.Shared(t).Database(t)
	run(t, dump, "pg_restore", "--exit-on-error", "--dbname", dsn)
	return dsn
}

func TestFixturePostgresGates(t *testing.T) { eachRelease(t, testFixturePostgresGates) }

func testFixturePostgresGates(t *testing.T, r release) {
	for name, open := range map[string]func(t *testing.T, dsn string) gate{
		"postgres": func(t *testing.T, dsn string) gate {
			check(t, sqlgate.Install(t.Context(), openDB(t, "pgx", dsn), sqlgate.Config{}))
			return must(sqlgate.NewPostgres(t.Context(), openDB(t, "pgx", dsn), sqlgate.Config{Lock: lockName, Bound: time.Minute, Logger: quiet}))(t)
		},
		"door": func(t *testing.T, dsn string) gate {
			return openDoor(t, must(door.PostgresMarks(t.Context(), openDB(t, "pgx", dsn), door.PostgresOptions{Logger: quiet}))(t))
		},
	} {
		t.Run(name, func(t *testing.T) {
			checkMark(t, open(t, r.fixturePostgres(t, "gate-"+name, func(t *testing.T, dsn string) {
				check(t, open(t, dsn).Arm(t.Context(), token(mark)))
			})))
		})
	}
}

func TestFixturePglock(t *testing.T) { eachRelease(t, testFixturePglock) }

func testFixturePglock(t *testing.T, r release) {
	acquire := func(t *testing.T, dsn string) fence.Token {
		l := must(pglock.New(t.Context(), openDB(t, "pgx", dsn), nil))(t)
		defer l.Close(context.Background())
		return must(l.Acquire(t.Context(), lockName, holdfast.UntilClose()))(t).Token()
	}
	var last fence.Token
	dsn := r.fixturePostgres(t, "pglock", func(t *testing.T, dsn string) { last = acquire(t, dsn) })
	check(t, last.UnmarshalText(r.fixture(t, "pglock.token", func() []byte { return []byte(last.String()) })))
	migrate(t, dsn)
	if next := acquire(t, dsn); next.Domain != last.Domain || next.Number <= last.Number {
		t.Errorf("token %s does not follow %s", next, last)
	}
}

func TestFixtureMariaDB(t *testing.T) { eachRelease(t, testFixtureMariaDB) }

func testFixtureMariaDB(t *testing.T, r release) {
	s := mariatest.Shared(t)
	client := func(program, dsn string, stdin []byte) []byte {
		return run(t, stdin, program, "--no-defaults", "--skip-comments", "-uroot", "-h127.0.0.1", "-P"+strconv.Itoa(s.Port()), path.Base(dsn))
	}
	open := func(dsn string) gate {
		return must(sqlgate.NewMariaDB(t.Context(), openDB(t, "mysql", dsn), sqlgate.Config{Lock: lockName, Bound: time.Minute, Logger: quiet}))(t)
	}
	dsn := s.Database(t)
	client("mariadb", dsn, r.fixture(t, "gate-mariadb.sql", func() []byte {
		dsn := s.Database(t)
		check(t, open(dsn).Arm(t.Context(), token(mark)))
		return client("mariadb-dump", dsn, nil)
	}))
	checkMark(t, open(dsn))
}

// fixtureRedis is fixture for the keys of a Redis server. It returns a client of a new
// server with them.
func (r release) fixtureRedis(t *testing.T, name string, write func(*redis.Client)) *redis.Client {
	ctx := t.Context()
	start := func() *redis.Client {
		c := redis.NewClient(&redis.Options{Addr: redistest.Start(t).Addr, ContextTimeoutEnabled: true})
		t.Cleanup(func() { c.Close() })
		return c
	}
	type entry struct {
		Dump    []byte
		Expires bool
	}
	keys := map[string]entry{}
	check(t, json.Unmarshal(r.fixture(t, name+".json", func() []byte {
		c := start()
		write(c)
		for _, key := range must(c.Keys(ctx, "*").Result())(t) {
			keys[key] = entry{must(c.Dump(ctx, key).Bytes())(t), c.TTL(ctx, key).Val() > 0}
		}
		return must(json.MarshalIndent(keys, "", "\t"))(t)
	}), &keys))

	c := start()
	for key, e := range keys {
		var ttl time.Duration
		if e.Expires {
			ttl = time.Hour
		}
		check(t, c.Restore(ctx, key, ttl, string(e.Dump)).Err())
	}
	return c
}

func TestFixtureRedis(t *testing.T) { eachRelease(t, testFixtureRedis) }

func testFixtureRedis(t *testing.T, r release) {
	ctx := t.Context()
	open := func(c *redis.Client) (gate, *holdfast.EfficiencyLocker) {
		l := must(redislock.New(c, nil))(t)
		t.Cleanup(func() { _ = l.Close(context.Background()) })
		return must(redisgate.New(ctx, c, redisgate.Config{Lock: lockName, Bound: time.Minute, Logger: quiet}))(t), l
	}
	g, l := open(r.fixtureRedis(t, "redis", func(c *redis.Client) {
		g, l := open(c)
		check(t, g.Arm(ctx, token(mark)))
		held := must(l.Acquire(ctx, lockName, holdfast.UntilClose()))(t)
		t.Cleanup(func() { _ = held.Release(context.Background()) })
	}))
	checkMark(t, g)
	if _, err := l.TryAcquire(ctx, lockName); !errors.Is(err, holdfast.ErrBusy) {
		t.Errorf("acquire of a held lock: %v", err)
	}
}
