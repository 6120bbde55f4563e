//go:build integration

package main

import (
	"context"
	"database/sql"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"holdfast/cmd/internal/cli/exit"
	"holdfast/cmd/internal/cli/gatecmd"
	"holdfast/fence"
	"holdfast/gate/httpgate"
	"holdfast/internal/testkit/pgtest"
)

// marksDatabase starts a server whose databases are for marks.
func marksDatabase(t *testing.T) (dsn string, db *sql.DB) {
	t.Helper()
	c, err := pgtest.Start()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := c.Stop(); err != nil {
			t.Error(err)
		}
	})
	dsn = strings.Replace(c.DSN("postgres"), "postgres@", "postgres:sesame@", 1)
	if db, err = sql.Open("pgx", dsn); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { db.Close() })
	return dsn, db
}

// startWithDatabase starts a proxy with marks in PostgreSQL, which may stand by.
func startWithDatabase(t *testing.T, dsn, upstream string, flags ...string) *gateProxy {
	t.Helper()
	args := append([]string{"gate", "http", "--listen", "127.0.0.1:0", "--upstream", upstream, "--lock", "invoices", "--log-format", "json"}, flags...)
	return &gateProxy{program: start(t, []string{"HOLDFAST_MARKS=" + dsn}, args...)}
}

// A second proxy waits until the first is killed, and knows then what that has let
// in. Operators reach each by its socket. Nobody gets to see the password.
func TestGateHTTPWithMarksInPostgreSQL(t *testing.T) {
	t.Parallel()
	api := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	defer api.Close()
	dsn, _ := marksDatabase(t)
	run(t, exit.Usage, nil, "gate", "http", "--upstream", api.URL, "--lock", "invoices", "--upstream-max-request", "1h", "--marks", dsn).says("HOLDFAST_MARKS")
	flags := []string{"--upstream-max-request", "1h", "--bound", "1s", "--control"}
	control := filepath.Join(shortDir(t), "first")
	first := startWithDatabase(t, dsn, api.URL, append(flags, control)...)
	first.serves()
	first.arm(t, gateToken("invoices", 5))
	if status, kind := first.send(t, "POST", "/", gateToken("invoices", 5).String()); status != http.StatusOK {
		t.Fatalf("the first proxy answers %d %q", status, kind)
	}
	refused := startWithDatabase(t, dsn, api.URL, append(flags, control+"2")...)
	refused.expect(exit.Failure)
	refused.says("another process owns it")
	second := startWithDatabase(t, dsn, api.URL, append(flags, control+"2", "--standby")...)
	second.says("waiting for the gate's mark store")
	var shown gatecmd.GateJSON
	show := []string{"gate", "show", "--kind", "http", "--lock", "invoices", "-o", "json", "--path"}
	if err := json.Unmarshal([]byte(run(t, 0, nil, append(show, control)...).stdout.String()), &shown); err != nil || len(shown.Marks) != 1 || shown.Marks[0].Number != "5" {
		t.Errorf("gate show prints %+v, %v; want mark 5", shown, err)
	}
	first.signal(syscall.SIGKILL)
	first.expect(128 + int(syscall.SIGKILL))
	second.serves()
	for n, want := range map[uint64]string{4: "stale", 5: "", 6: "undrained"} {
		if _, kind := second.send(t, "POST", httpgate.ArmPath, gateToken("invoices", n).String()); kind != want {
			t.Errorf("after the take-over token %d got %q, want %q", n, kind, want)
		}
	}
	run(t, 0, nil, append(show, control+"2")...)
	for _, p := range []*gateProxy{first, refused, second} {
		if said := p.stdout.String() + p.stderr.String(); strings.Contains(said, "sesame") {
			t.Errorf("the password is in what the proxy says: %s", said)
		}
	}
}

// A traffic is that of holders who follow each other, through all proxies that
// serve, while old ones go on.
type traffic struct {
	t      *testing.T
	ctx    context.Context
	end    func()
	urls   sync.Map      // of proxies
	armed  atomic.Uint64 // the newest holder's token
	client *http.Client
	book   *book
}

func newTraffic(t *testing.T, b *book) *traffic {
	f := &traffic{t: t, book: b, client: &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: 10}}}
	ctx, stop := context.WithCancel(t.Context())
	var writers sync.WaitGroup
	f.ctx, f.end = ctx, func() {
		stop()
		writers.Wait()
	}
	t.Cleanup(f.end)
	each := func(do func(url string)) {
		writers.Go(func() {
			for ctx.Err() == nil {
				f.urls.Range(func(url, _ any) bool {
					do(url.(string))
					return true
				})
			}
		})
	}
	each(func(url string) {
		next := f.armed.Load() + 1
		if f.send(url+httpgate.ArmPath, next) != http.StatusNoContent {
			return
		}
		f.armed.Store(next)
		for range 3 {
			f.send(url, next)
		}
	})
	for range 3 {
		each(func(url string) { f.send(url, max(f.armed.Load(), 2)-1) }) // who does not know that he is one no more
	}
	return f
}

func (f *traffic) send(url string, n uint64) (status int) {
	req, err := http.NewRequestWithContext(f.ctx, http.MethodPost, url, strings.NewReader("text"))
	if err != nil {
		f.t.Error(err)
		return 0
	}
	req.Header.Set(httpgate.Header, gateToken("invoices", n).String())
	resp, err := f.client.Do(req)
	if err != nil {
		return 0 // a proxy that has ended
	}
	resp.Body.Close()
	return resp.StatusCode
}

// flows waits until some holders have followed each other.
func (f *traffic) flows(where string) {
	f.t.Helper()
	from := f.armed.Load()
	eventually(f.t, "holders that follow each other at "+where, func() bool { return f.armed.Load() > from+5 })
}

// inOrder ends the traffic and checks that no write got to the API after one with a
// higher token.
func (f *traffic) inOrder() {
	f.t.Helper()
	f.end()
	f.book.mu.Lock()
	defer f.book.mu.Unlock()
	var last fence.Token
	for i, e := range f.book.entries {
		if e.Token.Number < last.Number {
			f.t.Fatalf("write %d of %d has token %d, after one with %d", i, len(f.book.entries), e.Token.Number, last.Number)
		}
		last = e.Token
	}
	if len(f.book.entries) < 20 {
		f.t.Errorf("only %d writes got to the API, in the time of %d holders", len(f.book.entries), f.armed.Load())
	}
}

// The database ends the session of the first proxy again and again, until the second
// one takes the marks.
func TestGateHTTPLosesItsSessions(t *testing.T) {
	t.Parallel()
	b := &book{}
	api := httptest.NewServer(b)
	defer api.Close()
	dsn, db := marksDatabase(t)
	flags := []string{"--upstream-max-request", "200ms", "--bound", "1m", "--standby"}
	first := startWithDatabase(t, dsn, api.URL, flags...)
	first.serves()
	// The second proxy has its own role, so that its session is spared while it starts.
	if _, err := db.Exec(`CREATE ROLE standby LOGIN SUPERUSER`); err != nil {
		t.Fatal(err)
	}
	second := startWithDatabase(t, strings.Replace(dsn, "postgres:sesame@", "standby@", 1), api.URL, flags...)
	second.says("waiting for the gate's mark store")

	f := newTraffic(t, b)
	f.urls.Store(first.url, true)
	f.flows("the first proxy")
	eventually(t, "the second proxy has the marks", func() bool {
		if _, err := db.Exec(`SELECT pg_terminate_backend(pid) FROM pg_locks JOIN pg_stat_activity USING (pid)
			WHERE locktype = 'advisory' AND granted AND usename = 'postgres'`); err != nil {
			t.Fatal(err)
		}
		select {
		case <-first.Done():
		case <-time.After(300 * time.Millisecond): // who is first?
		}
		return first.ended()
	})
	first.expect(exit.Failure)
	first.says("another process has taken the marks")
	second.serves()
	f.urls.Store(second.url, true)
	f.flows("the second proxy")
	f.inOrder()
}
