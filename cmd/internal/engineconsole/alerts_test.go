//go:build integration

package engineconsole

import (
	"encoding/json"
	"net"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"holdfast/internal/harness/port"
	"holdfast/internal/harness/proc"
	"holdfast/internal/testkit/pgtest"
	"holdfast/internal/testkit/testutil"
	"holdfast/internal/testkit/testwait"
)

// healthy has an election, a standby for a running key and a job's minimum, which have all lasted for an hour.
const healthy = `
SELECT @.holdfast_acquire('secret-holder', 1, 1, 'election', false, of_kind => 'candidate');
SELECT @.holdfast_acquire('secret-waiter', 1, 1, 'election', false, of_kind => 'candidate');
SELECT @.holdfast_acquire('secret-holder', 2, 1, 'slow', false, of_key => 'k', will_confirm => false);
SELECT @.holdfast_acquire('secret-waiter', 2, 1, 'slow', false, of_key => 'k', retry_failed => true);
SELECT @.holdfast_acquire('secret-holder', 3, 1, 'shedlock', false, of_kind => 'job');
SELECT @.holdfast_acquire('secret-waiter', 3, 1, 'shedlock', false, of_kind => 'minimum');
UPDATE @.holdfast_request SET since = since - interval '1 h'`

const unhealthy = `
SELECT @.holdfast_acquire('secret-holder', 4, 1, 'failed', false, of_key => 'k', will_confirm => false);
SELECT @.holdfast_release('secret-holder', 4, 1, 'failed', NULL, 'failed');
SELECT @.holdfast_declare('overdue', '', '', 60000, 0, '', false, false);
UPDATE @.holdfast_schedule SET declared = declared - interval '1 h';
SELECT @.holdfast_acquire('secret-holder', 5, 1, 'stalled', false);
SELECT @.holdfast_acquire('secret-waiter', 5, 1, 'stalled', false);
UPDATE @.holdfast_request SET since = since - interval '1 h';
SELECT @.holdfast_mark_overdue(lock, number) FROM @.holdfast_holders WHERE lock = 'shedlock'`

// The shipped rules, which wait for no time here, against two consoles whose databases differ.
func TestPrometheusAlerts(t *testing.T) {
	t.Parallel()
	postgres := testutil.Must(pgtest.Start())(t)
	t.Cleanup(func() { _ = postgres.Stop() })
	well, ill := newSite(t, pgtest.Shared(t)), newSite(t, postgres)
	well.exec(healthy)
	ill.exec(healthy)
	ill.exec(unhealthy)
	query := startPrometheus(t, well.serve(), ill.serve())
	await := func(expression string, want ...string) {
		t.Helper()
		testwait.Until(t, strings.Join(want, ", "), func() bool { return slices.Equal(query(expression), want) })
	}

	await(`ALERTS{job="ill",alertstate="firing",alertname!="HoldfastEngineDown"}`,
		"HoldfastHoldOverdue", "HoldfastJobFailed failed", "HoldfastJobOverdue overdue", "HoldfastQueueStalled")
	await(`holdfast_oldest_waiter_seconds{job="holdfast-engine"} > 3000`, "candidate", "standby")
	await(`ALERTS{job!="ill"}`)
	await(`ALERTS{alertname="HoldfastEngineDown"}`)

	testutil.Check(t, postgres.End())
	await(`ALERTS{job="ill",alertstate="firing",alertname="HoldfastEngineDown"}`, "HoldfastEngineDown")
	await(`{job="ill",__name__=~"holdfast_.+"} and on (instance) holdfast_engine_up == 0`, "")
	await(`ALERTS{alertname!~"Holdfast(Job.+|HoldOverdue|QueueStalled|EngineDown)"}`)
	await(`last_over_time(ALERTS{job="holdfast-engine",alertname!="HoldfastEngineDown"}[1h])`)
}

// serve returns the address of a console.
func (s *site) serve() string {
	console := s.console(Config{Exposure: Loopback})
	listener := testutil.Must(net.Listen("tcp", "127.0.0.1:0"))(s.t)
	go func() { _ = console.Serve(listener) }()
	s.t.Cleanup(func() { _ = console.Close() })
	return listener.Addr().String()
}

// startPrometheus runs the shipped configuration, and adds the job "ill". A query returns the alert's name, the
// lock and the kind of each series, sorted.
func startPrometheus(t *testing.T, well, ill string) (query func(string) []string) {
	dir, address := t.TempDir(), port.For(t)
	shipped := func(name string) string {
		return string(testutil.Must(os.ReadFile("../../../deploy/prometheus/" + name))(t))
	}
	config := strings.NewReplacer("15s", "1s", "127.0.0.1:7480", well).Replace(shipped("prometheus-engine.yaml")) +
		"  - {job_name: ill, static_configs: [{targets: ['" + ill + "']}]}\n"
	// Before the first scrape, nothing tells that there is no cluster. So that alert keeps its delay.
	rules := regexp.MustCompile(`for: \dm`).ReplaceAllString(shipped("alerts.yaml"), "for: 0s")
	testutil.Check(t, os.WriteFile(filepath.Join(dir, "prometheus.yaml"), []byte(config), 0o600))
	testutil.Check(t, os.WriteFile(filepath.Join(dir, "alerts.yaml"), []byte(rules), 0o600))
	p := &proc.Program{LogWriter: t.Output(), Args: []string{
		"prometheus", "--config.file", dir + "/prometheus.yaml", "--storage.tsdb.path", dir + "/data",
		"--web.listen-address", address, "--log.level", "warn",
	}}
	testutil.Check(t, p.Start())
	t.Cleanup(p.Kill)
	return func(expression string) (series []string) {
		res, err := http.Get("http://" + address + "/api/v1/query?query=" + url.QueryEscape(expression))
		if err != nil {
			return []string{err.Error()}
		}
		defer res.Body.Close()
		var answer struct {
			Data struct {
				Result []struct{ Metric map[string]string }
			}
		}
		if err := json.NewDecoder(res.Body).Decode(&answer); err != nil || res.StatusCode != http.StatusOK {
			return []string{res.Status}
		}
		for _, r := range answer.Data.Result {
			series = append(series, strings.TrimSpace(r.Metric["alertname"]+" "+r.Metric["lock"]+r.Metric["kind"]))
		}
		slices.Sort(series)
		return series
	}
}
