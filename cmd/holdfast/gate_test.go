//go:build integration

package main

import (
	"context"
	"database/sql"
	"encoding/json"
	"net/http"
	"net/url"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/go-sql-driver/mysql"
	"github.com/minio/minio-go/v7"
	"github.com/redis/go-redis/v9"

	"holdfast"
	"holdfast/cmd/internal/cli/exit"
	"holdfast/cmd/internal/cli/gatecmd"
	"holdfast/cmd/internal/cli/gateopen"
	"holdfast/engine/cluster"
	"holdfast/fence"
	"holdfast/gate/filegate"
	"holdfast/gate/redisgate"
	"holdfast/gate/s3gate"
	"holdfast/gate/s3gate/miniostore"
	"holdfast/gate/sqlgate"
	"holdfast/internal/testkit/mariatest"
	"holdfast/internal/testkit/pgtest"
	"holdfast/internal/testkit/redistest"
)

// A guardedPlace is a resource with a gate that a test has made, and the flags
// that find it.
type guardedPlace struct {
	kind  string
	flags []string
	gate  gateopen.Gate
}

// guardedPlaces makes one of each kind, guarded for a lock.
func guardedPlaces(t *testing.T, lock string) []guardedPlace {
	t.Helper()
	server, err := pgtest.Start()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := server.Stop(); err != nil {
			t.Error(err)
		}
	})
	open := func(driver, dsn string) *sql.DB {
		db, err := sql.Open(driver, dsn)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { db.Close() })
		return db
	}
	dir := t.TempDir()
	base, document, dsn := filepath.Join(dir, "shop #1.db"), filepath.Join(dir, "summary.json"), server.DSN("postgres")
	lite, err := sqlgate.New(t.Context(), open("sqlite", "file:"+strings.ReplaceAll(base, "#", "%23")+"?_pragma=journal_mode(WAL)"), sqlgate.Config{Lock: lock, Dialect: sqlgate.SQLite, Bound: time.Minute})
	if err != nil {
		t.Fatal(err)
	}
	file, err := filegate.New(t.Context(), filegate.Config{Path: document, Lock: lock, Bound: time.Minute})
	if err != nil {
		t.Fatal(err)
	}
	postgres, err := sqlgate.NewPostgres(t.Context(), open("pgx", dsn), sqlgate.Config{Lock: lock, Bound: time.Minute})
	if err != nil {
		t.Fatal(err)
	}
	endpoint, object := guardedObject(t, lock)
	return []guardedPlace{
		{"sqlite", []string{"--kind", "sqlite", "--path", base}, lite},
		{"file", []string{"--kind", "file", "--path", document}, file},
		{"postgres", []string{"--kind", "postgres", "--dsn", dsn}, postgres},
		{"s3", []string{"--kind", "s3", "--endpoint", endpoint}, object},
		guardedMariaDB(t, lock),
		guardedRedis(t, lock),
		guardedAPI(t, lock),
	}
}

// guardedAPI guards an API by a proxy that runs.
func guardedAPI(t *testing.T, lock string) guardedPlace {
	t.Helper()
	marks := filepath.Join(shortDir(t), "marks")
	startGateProxy(t, marks, "http://127.0.0.1:1", "--lock", lock, "--upstream-max-request", "1m")
	g, closing, err := gateopen.OpenHTTP(t.Context(), gateopen.Config{Place: marks, Lock: lock})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(closing)
	return guardedPlace{"http", []string{"--kind", "http", "--path", marks}, g}
}

// guardedMariaDB guards a database of its own.
func guardedMariaDB(t *testing.T, lock string) guardedPlace {
	t.Helper()
	server := mariatest.Shared(t)
	db, err := sql.Open("mysql", server.Database(t))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { db.Close() })
	g, err := sqlgate.NewMariaDB(t.Context(), db, sqlgate.Config{Lock: lock, Bound: time.Minute})
	if err != nil {
		t.Fatal(err)
	}
	var name string
	if err := db.QueryRow(`SELECT DATABASE()`).Scan(&name); err != nil {
		t.Fatal(err)
	}
	return guardedPlace{"mariadb", []string{"--kind", "mariadb", "--dsn", server.URL(name)}, g}
}

// guardedRedis guards a key of its own in a database that is not the first.
func guardedRedis(t *testing.T, lock string) guardedPlace {
	t.Helper()
	server := redistest.Start(t)
	client := redis.NewClient(&redis.Options{Addr: server.Addr, DB: 3, ContextTimeoutEnabled: true})
	t.Cleanup(func() { client.Close() })
	g, err := redisgate.New(t.Context(), client, redisgate.Config{Lock: lock, Bound: time.Minute})
	if err != nil {
		t.Fatal(err)
	}
	return guardedPlace{"redis", []string{"--kind", "redis", "--dsn", "redis://" + server.Addr + "/3"}, g}
}

// guardedObject makes an object in a server of its own.
func guardedObject(t *testing.T, lock string) (endpoint string, g gateopen.Gate) {
	t.Helper()
	where, _ := drillBucket(t)
	at, err := url.Parse(where)
	if err != nil {
		t.Fatal(err)
	}
	client, err := minio.New(at.Host, &minio.Options{Region: "us-east-1"})
	if err != nil {
		t.Fatal(err)
	}
	g, err = s3gate.New(t.Context(), s3gate.Config{Store: miniostore.New(client, strings.Trim(at.Path, "/")), Key: "2026/summary #1", Lock: lock, Bound: time.Minute})
	if err != nil {
		t.Fatal(err)
	}
	return where + "/2026/summary%20%231", g
}

func TestGateShow(t *testing.T) {
	t.Parallel()
	const lock = "invoices of 2026"
	for _, p := range guardedPlaces(t, lock) {
		t.Run(p.kind, func(t *testing.T) {
			show := append([]string{"gate", "show", "--lock", lock}, p.flags...)
			if _, out, _ := execute(show...); !strings.Contains(out, "none yet") {
				t.Errorf("a gate that has seen no token prints %q", out)
			}
			token := fence.Token{Domain: fence.Domain{7}, Incarnation: 1, Lock: lock, Mode: fence.Exclusive, Number: 41}
			if err := p.gate.Arm(context.Background(), token); err != nil {
				t.Fatal(err)
			}
			code, out, errs := execute(append(show, "-o", "json")...)
			var got gatecmd.GateJSON
			if err := json.Unmarshal([]byte(out), &got); err != nil {
				t.Fatalf("code %d, %v: stdout %q, stderr %q", code, err, out, errs)
			}
			if got.Lock != lock || got.Active != token.Domain.String() || len(got.Marks) != 1 {
				t.Fatalf("got %+v, want one mark in domain %s", got, token.Domain)
			}
			if m := got.Marks[0]; m.Token != token.String() || m.Number != "41" || !m.Active || m.RaisedAt == "" || !strings.Contains(m.RaisedBy, "process ") {
				t.Errorf("mark %+v, want %s, and when and by whom it was raised", m, token)
			}
			if _, out, _ := execute(show...); !strings.Contains(out, "\n41 ") || !strings.Contains(out, got.Marks[0].RaisedBy) {
				t.Errorf("it prints %q, want the mark and who raised it", out)
			}

			// A wrong name finds nothing, and makes nothing.
			other := append([]string{"gate", "show", "--lock", "other"}, p.flags...)
			for range 2 {
				if code, out, errs := execute(other...); code != exit.Missing && code != exit.Usage || out != "" || !strings.Contains(errs, "other") {
					t.Errorf("for another lock: code %d, stdout %q, stderr %q", code, out, errs)
				}
			}
		})
	}
}

func TestGateFlags(t *testing.T) {
	t.Parallel()
	missing := filepath.Join(t.TempDir(), "missing")
	for _, c := range []struct {
		args string
		code int
		want string
	}{
		{"gate", exit.Usage, "needs a subcommand"},
		{"gate show --lock a", exit.Usage, "--kind is missing"},
		{"gate show --lock a --kind tape", exit.Usage, "want one of: file, "},
		{"gate show --lock a --kind file", exit.Usage, "--path is missing"},
		{"gate show --kind file --path x", exit.Usage, "--lock: "},
		{"gate show --lock a --kind file --dsn x", exit.Usage, "--dsn does not apply to --kind file"},
		{"gate show --lock a --kind file --path x --schema s", exit.Usage, "--schema is for"},
		{"gate show --lock a --kind postgres --dsn postgres://h:port/", exit.Usage, "--dsn"},
		{"gate show --lock a --kind redis --dsn redis://h --trust-locks", exit.Usage, "--trust-locks is for"},
		{"gate show --lock a --kind redis --dsn host:6379", exit.Usage, "--dsn"},
		{"gate show --lock a --kind s3 --endpoint https://host/bucket", exit.Usage, "want https://host/bucket/key"},
		{"gate show --lock a --kind s3 --endpoint shop/key", exit.Usage, "want https://host/bucket/key"},
		{"gate show --lock a --kind file --path " + missing, exit.Missing, "no gate"},
		{"gate show --lock a --kind sqlite --path " + missing, exit.Missing, "no such file"},
	} {
		if code, out, errs := execute(strings.Fields(c.args)...); code != c.code || out != "" || !strings.Contains(errs, c.want) {
			t.Errorf("holdfast %s: code %d, stdout %q, stderr %q; want code %d and %q", c.args, code, out, errs, c.code, c.want)
		}
	}
}

// A gate of each kind leaves a domain for that of a real service: then the
// service's tokens are accepted, the old ones are not, and the audit knows.
func TestGateMove(t *testing.T) {
	t.Parallel()
	const lock = "moving"
	s := dev(t)
	client, err := s.client()
	if err != nil {
		t.Fatal(err)
	}
	old := fence.Token{Domain: fence.Domain{7}, Incarnation: 1, Lock: lock, Mode: fence.Exclusive, Number: 1 << 60}
	for _, p := range guardedPlaces(t, lock) {
		move := append([]string{"gate", "move", "--lock", lock, "--server", s.addr}, p.flags...)
		if code, _, errs := execute(move...); code != exit.Failure || !strings.Contains(errs, "no token yet") {
			t.Errorf("%s: a gate without a domain: code %d, stderr %q", p.kind, code, errs)
		}
		if err := p.gate.Arm(t.Context(), old); err != nil {
			t.Fatal(err)
		}
		held, err := client.Acquire(t.Context(), lock, cluster.AcquireOptions{})
		if err != nil {
			t.Fatal(err)
		}
		if code, _, errs := execute(append(move, "--wait", "50ms")...); code != exit.Conflict || !strings.Contains(errs, "nothing was moved") {
			t.Errorf("%s: while the lock is held: code %d, stderr %q", p.kind, code, errs)
		}
		if err := held.Release(t.Context()); err != nil {
			t.Fatal(err)
		}
		code, out, errs := execute(append(move, "-o", "json")...)
		var got gatecmd.MovedJSON
		if err := json.Unmarshal([]byte(out), &got); err != nil || code != exit.OK {
			t.Fatalf("%s: code %d, %v, stderr %q", p.kind, code, err, errs)
		}
		if got.From != old.Domain.String() || got.To != held.Token().Domain.String() {
			t.Errorf("%s: moved %+v, want from %s to %s", p.kind, got, old.Domain, held.Token().Domain)
		}
		if err := p.gate.Arm(t.Context(), old); fence.KindOf(err) != fence.KindDomain {
			t.Errorf("%s: a token of the old domain got %v", p.kind, err)
		}
		if err := p.gate.Arm(t.Context(), held.Token()); fence.KindOf(err) != fence.KindStale {
			t.Errorf("%s: a token from before the move got %v", p.kind, err)
		}
		next, err := client.Acquire(t.Context(), lock, cluster.AcquireOptions{}, holdfast.Arm(p.gate))
		if err != nil {
			t.Fatalf("%s: the new service's tokens are refused: %v", p.kind, err)
		}
		if err := next.Release(t.Context()); err != nil {
			t.Fatal(err)
		}
		if code, _, errs := execute(move...); code != exit.Failure || !strings.Contains(errs, "nothing to move") {
			t.Errorf("%s: moved twice: code %d, stderr %q", p.kind, code, errs)
		}
		state, err := p.gate.Show(t.Context())
		if err != nil || state.Mark(old.Domain, 0) != old {
			t.Errorf("%s: the old mark is %v, %v; want it kept", p.kind, state.Marks, err)
		}
		_, out, _ = execute("audit", "--server", s.addr, "-o", "json")
		if n := strings.Count(out, `"call":"move-gate","on":"gate `+p.kind); n != 2 || !strings.Contains(out, `"outcome":"begun"`) || !strings.Contains(out, `"outcome":"done"`) {
			t.Errorf("%s: the audit has %d records of the move, want begun and done:\n%s", p.kind, n, out)
		}
	}
}

// TestCommandsOfOneProcess runs commands beside each other, so that the race
// detector sees what they change for the whole process.
func TestCommandsOfOneProcess(t *testing.T) {
	t.Parallel()
	var running sync.WaitGroup
	for range 4 {
		running.Go(func() {
			if code, _, errs := execute("gate", "show", "--lock", "a", "--kind", "redis", "--dsn", "redis://127.0.0.1:1/0"); code == 0 {
				t.Errorf("without a server: code 0, stderr %q", errs)
			}
		})
	}
	running.Wait()
}

func TestGateInitAndArmOnServers(t *testing.T) {
	t.Parallel()
	postgres, err := pgtest.Start()
	if err != nil {
		t.Fatal(err)
	}
	defer postgres.Stop()
	checkInitAndArm(t, "--kind", "postgres", "--dsn", postgres.DSN("postgres"))
	checkInitAndArm(t, "--kind", "postgres", "--dsn", postgres.DSN("postgres"), "--schema", "other")
	maria := mariatest.Shared(t)
	config, err := mysql.ParseDSN(maria.Database(t))
	if err != nil {
		t.Fatal(err)
	}
	checkInitAndArm(t, "--kind", "mariadb", "--dsn", maria.URL(config.DBName))
	checkInitAndArm(t, "--kind", "redis", "--dsn", "redis://"+redistest.Start(t).Addr)
	checkInitAndArm(t, guardedAPI(t, initLock).flags...)
	bucket, _ := drillBucket(t)
	checkInitAndArm(t, "--kind", "s3", "--endpoint", bucket+"/new")

	req, _ := http.NewRequestWithContext(t.Context(), http.MethodPut, bucket+"/plain", strings.NewReader("{}"))
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	resp.Body.Close()
	plain := []string{"--kind", "s3", "--endpoint", bucket + "/plain", "--lock", initLock}
	wantGate(t, exit.Failure, "--adopt", plain, "init")
	wantGate(t, exit.OK, "is ready", plain, "init", "--adopt")
}
