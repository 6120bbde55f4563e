//go:build integration

package engineconsole

import (
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"holdfast/internal/testkit/pgtest"
	"holdfast/internal/testkit/testutil"
)

const (
	token  = "0123456789abcdef0123"
	bearer = "Bearer " + token
)

// tokenFile gives the token to the operator "ann".
func tokenFile(t *testing.T) string {
	name := filepath.Join(t.TempDir(), "tokens")
	testutil.Check(t, os.WriteFile(name, []byte("ann:"+token+"\n"), 0o600))
	return name
}

func TestStrangersLearnAndChangeNothing(t *testing.T) {
	t.Parallel()
	s := newSite(t, pgtest.Shared(t))
	s.exec(`SELECT @.holdfast_acquire('secret-holder', 0, 1, 'payroll', false);
SELECT @.holdfast_acquire('secret-waiter', 0, 1, 'payroll', false)`)
	grant := s.value(`SELECT number FROM @.holdfast_holders`)
	revoke := request{path: "LockService/RevokeGrant", body: `{"lock":"payroll","grant":"` + grant + `","by":"eve"}`}
	reads := []request{
		scrape, diagnose, {path: "LockService/ListLocks", body: "{}"}, {path: "ScheduleService/ListJobs", body: "{}"},
		{path: "DiagnosticsService/InspectLock", body: `{"lock":"payroll"}`},
	}
	tokens := tokenFile(t)

	type header = map[string]string
	for name, c := range map[string]struct {
		exposure Exposure
		header   header
		mayRead  bool
	}{
		"a foreign Host":             {Loopback, header{"Host": "other.example", "Authorization": bearer}, false},
		"a foreign Host, insecure":   {Insecure, header{"Host": "other.example", "Authorization": bearer}, false},
		"a foreign Origin":           {Loopback, header{"Origin": "https://other.example", "Authorization": bearer}, false},
		"a foreign Origin, on a net": {Network, header{"Origin": "https://other.example", "Authorization": bearer}, false},
		"no token":                   {Network, nil, false},
		"a wrong token":              {Network, header{"Authorization": bearer + "x"}, false},
		"no token on loopback":       {Loopback, nil, true},
		"no token, insecure":         {Insecure, nil, true},
	} {
		console := s.console(Config{Exposure: c.exposure, TokenFile: tokens})
		for _, r := range reads {
			r.header = c.header
			status, body := r.send(console)
			hasLeaked := strings.Contains(body, "secret-") || (!c.mayRead && strings.Contains(body, "payroll"))
			if (status == http.StatusOK) != c.mayRead || hasLeaked {
				t.Errorf("%s, %s: %d %s", name, r.path, status, body)
			}
		}
		revoke.header = c.header
		if status, body := revoke.send(console); status != http.StatusForbidden {
			t.Errorf("%s, revoke: %d %s", name, status, body)
		}
	}
	const revoker = `SELECT coalesce(revoked_by, 'nobody') FROM @.holdfast_holders`
	wantAll(t, s.value(revoker), "nobody")

	revoke.header = header{"Authorization": bearer}
	_, body := revoke.send(s.console(Config{Exposure: Network, TokenFile: tokens}))
	wantAll(t, body, "revocationToken")
	wantAll(t, s.value(revoker), "ann")
}

// Without a file of tokens, the console's own user is an operator. On a network, that is not enough to read.
func TestALocalUserNeedsATokenOnANetwork(t *testing.T) {
	t.Parallel()
	s := emptySite(t, pgtest.Shared(t).Database(t))
	for exposure, want := range map[Exposure]int{Loopback: http.StatusOK, Network: http.StatusUnauthorized} {
		server := httptest.NewServer(s.console(Config{Exposure: exposure}).Handler)
		defer server.Close()
		res := testutil.Must(server.Client().Get(server.URL + scrape.path))(t)
		res.Body.Close()
		if res.StatusCode != want {
			t.Errorf("exposure %d: got %s, want %d", exposure, res.Status, want)
		}
	}
}

func TestConsoleCreatesNothingAndHidesItsAddress(t *testing.T) {
	t.Parallel()
	postgres := pgtest.Shared(t)
	unused := emptySite(t, postgres.Database(t))
	for want, s := range map[string]*site{
		"no Holdfast engine":         unused,
		"refuses the console's role": emptySite(t, strings.Replace(postgres.TCP("hidden"), "@", ":hidden@", 1)),
	} {
		console := s.console(Config{Exposure: Loopback})
		_, answer := diagnose.send(console)
		_, metrics := scrape.send(console)
		wantAll(t, answer, want)
		wantAll(t, metrics, "\nholdfast_engine_up 0\n")
		if strings.Contains(answer+metrics, "hidden") || strings.Count(metrics, "\nholdfast_") != 1 {
			t.Errorf("got %s and %s", answer, metrics)
		}
	}
	wantAll(t, unused.value(`SELECT to_regnamespace('holdfast') IS NULL`), "true")
}
