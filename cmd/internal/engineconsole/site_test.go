//go:build integration

package engineconsole

import (
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"

	"holdfast/internal/engine/pgruns"
	"holdfast/internal/testkit/pgtest"
	"holdfast/internal/testkit/testutil"
	"holdfast/internal/testkit/testwait"
)

func TestMain(m *testing.M) {
	readTimeout = testwait.Timeout
	os.Exit(pgtest.Main(m))
}

// A site is a database with the engine.
type site struct {
	t     *testing.T
	store pgruns.Store
}

func emptySite(t *testing.T, address string) *site {
	return &site{t, pgruns.Store{DB: testutil.OpenDB(t, "pgx", address), Schema: "holdfast"}}
}

func newSite(t *testing.T, postgres *pgtest.Cluster) *site {
	s := emptySite(t, postgres.Database(t))
	testutil.Check(t, s.store.Install(t.Context()))
	s.exec(`SELECT @.holdfast_open(7, 'secret-' || name, 86400000, 'c', name, 'host-1')
FROM unnest('{holder,waiter}'::text[]) AS name`)
	return s
}

func (s *site) exec(statements string) {
	s.t.Helper()
	testutil.Must(s.store.DB.Exec(pgruns.InSchema(statements, s.store.Schema)))(s.t)
}

func (s *site) value(query string) (text string) {
	s.t.Helper()
	testutil.Check(s.t, s.store.DB.QueryRow(pgruns.InSchema(query, s.store.Schema)).Scan(&text))
	return text
}

// console returns a new console, which has shared no read yet.
func (s *site) console(cfg Config) *http.Server {
	cfg.Store = s.store
	cfg.Logger = slog.New(slog.DiscardHandler)
	return testutil.Must(NewServer(cfg))(s.t)
}

// A request is a call of the API, or a GET if it has no body.
type request struct {
	path, body string
	header     map[string]string
}

// send uses no socket. The request seems to come from another machine, over TLS.
func (r request) send(console *http.Server) (status int, body string) {
	req := httptest.NewRequest(http.MethodGet, "https://localhost"+r.path, nil)
	if r.body != "" {
		req = httptest.NewRequest(http.MethodPost, "https://localhost/holdfast.v1."+r.path, strings.NewReader(r.body))
		req.Header.Set("Content-Type", "application/json")
	}
	for name, value := range r.header {
		req.Header.Set(name, value)
	}
	if host := r.header["Host"]; host != "" {
		req.Host = host
	}
	res := httptest.NewRecorder()
	console.Handler.ServeHTTP(res, req)
	return res.Code, res.Body.String()
}

var (
	scrape   = request{path: "/metrics"}
	diagnose = request{path: "DiagnosticsService/Diagnose", body: "{}"}
)

func wantAll(t *testing.T, text string, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if !strings.Contains(text, part) {
			t.Errorf("%q is missing in %.3000s", part, text)
		}
	}
}
