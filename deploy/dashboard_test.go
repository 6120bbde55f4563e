//go:build integration

package deploy

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	"holdfast/internal/testkit/testwait"
)

// dashboardQueries returns the queries as Grafana sends them for the job "holdfast".
func dashboardQueries(t *testing.T) (queries []string) {
	var dashboard struct {
		Panels []struct {
			Type, Title string
			Targets     []struct{ Expr string }
		}
	}
	if err := json.Unmarshal([]byte(find(t, "prometheus/dashboard.json", `(?s)(.*)`)), &dashboard); err != nil {
		t.Fatal(err)
	}
	// Without its fallback, a query returns data only if its metric exists.
	variables := strings.NewReplacer("$job", "holdfast", "$namespace", ".*", "$__rate_interval", "10m", " or vector(0)", "")
	var rows []string
	for _, panel := range dashboard.Panels {
		if panel.Type == "row" {
			rows = append(rows, panel.Title)
		} else if len(panel.Targets) == 0 {
			t.Errorf("the panel %q has no query", panel.Title)
		}
		for _, target := range panel.Targets {
			queries = append(queries, variables.Replace(target.Expr))
		}
	}
	if want := []string{"Is there a leader?", "Are grants slow, and why?", "Are leases being lost?", "Is a limit near?"}; !slices.Equal(rows, want) {
		t.Errorf("the rows are %q, want %q", rows, want)
	}
	return queries
}

// Without a policy there is no token file, and the only shipped configuration failed every scrape.
func TestDashboard(t *testing.T) {
	for name, hasPolicy := range map[string]bool{"no policy": false, "policy": true} {
		t.Run(name, func(t *testing.T) {
			hosts, dir := []host{newHost(), newHost(), newHost()}, t.TempDir()+"/c"
			args := []string{"cluster", "init", "--dir", dir}
			for i, h := range hosts {
				args = append(args, fmt.Sprintf("n%d=%s:7433:7434", i, h))
			}
			run(t, "holdfast", args...)
			for i, h := range hosts {
				h.start(t, []string{"serve", "--config", fmt.Sprintf("%s/n%d/holdfast.yaml", dir, i)})
			}
			token := ""
			if hasPolicy {
				token = fillQuota(t, hosts[0], dir)
			}
			has := startPrometheus(t, dir, token, hosts...)
			await := func(query string) { testwait.Until(t, query, func() bool { return has(query) }) }
			await(`sum(up{job="holdfast"}) == 3 unless on () ALERTS{alertname="HoldfastNoLeader"}`)
			retry(t, slices.Concat([]string{"lock", "acquire", "lost", "--for", "2s", "--handle", dir + "/handle"}, hosts[0].flags(dir+"/operator"))...)
			for _, query := range dashboardQueries(t) {
				switch {
				case strings.Contains(query, "holdfast_identity_usage") && hasPolicy:
					await("(" + query + ") == 0.8")
				case strings.Contains(query, "holdfast_events_total"), strings.Contains(query, "_duration_"), strings.Contains(query, "round_trip"):
					await("(" + query + ") > 0")
				default:
					await("(" + query + ") >= 0") // NaN is no data
				}
			}
		})
	}
}
