//go:build integration

package deploy

import (
	"fmt"
	"strings"
	"testing"
)

// The backups and the test gave up after 2 s, before a network policy had admitted their pods.
func TestHelmUnattendedPodsWaitForTheMembers(t *testing.T) {
	got := map[string]any{}
	for key, pod := range renderAll(t, chart, "--set", allFeatures).pods() {
		for _, variable := range field(pod, "spec.containers.0.env").([]any) {
			if field(variable, "name") == "HOLDFAST_CONNECT_TIMEOUT" {
				got[key] = field(variable, "value")
			}
		}
	}
	wantSame(t, got, map[string]any{"CronJob/holdfast-backup": "1m", "Pod/holdfast-test": "1m"})
}

// A cronJob is what kube-state-metrics shows of one that was created at time 0. The fields have the
// values of a series, with a sample every five minutes. An empty one is absent.
type cronJob struct{ namespace, scheduled, succeeded, next string }

// alertTest returns a test for promtool that expects a number of alerts at a time.
func (c cronJob) alertTest(name, at string, alerts int) any {
	var input []any
	for metric, values := range map[string]string{
		"created": "0x600", "status_last_schedule_time": c.scheduled, "status_last_successful_time": c.succeeded, "next_schedule_time": c.next,
	} {
		if values != "" {
			series := fmt.Sprintf(`kube_cronjob_%s{job="kube-state-metrics",namespace=%q,cronjob="holdfast-backup"}`, metric, c.namespace)
			input = append(input, objects{"series": series, "values": values})
		}
	}
	const firing = `count(ALERTS{alertname="HoldfastBackupOld",alertstate="firing",job="holdfast",namespace="locks"}) or vector(0)`
	want := objects{"expr": firing, "eval_time": at, "exp_samples": []any{objects{"labels": "{}", "value": alerts}}}
	return objects{"name": name, "interval": "5m", "input_series": input, "promql_expr_test": []any{want}}
}

func TestHelmAlertsOnAnOldBackup(t *testing.T) {
	const (
		hourly, nextHour = "0x11 3600x11 7200x11 10800x11", "3600x11 7200x11 10800x11 14400x11"
		daily, nextDay   = "0x287 86400x287", "86400x287 172800x287"
	)
	tests := []any{
		cronJob{"locks", hourly, "0x0 60x11 3660x11 7260x11 10860x11", nextHour}.alertTest("hourly", "3h30m", 0),
		cronJob{"locks", hourly, "0x0 60x23 7260x11 10860x11", nextHour}.alertTest("one failure", "2h4m", 0),
		cronJob{"locks", hourly, "60x47", nextHour}.alertTest("two failures", "2h45m", 1),
		cronJob{"locks", hourly, "", nextHour}.alertTest("no success yet", "2h45m", 1),
		cronJob{"other", hourly, "", nextHour}.alertTest("another release", "2h45m", 0),
		cronJob{"locks", "0x47", "60x47", "3600x47"}.alertTest("not started", "2h45m", 1),
		cronJob{"locks", "0x47", "60x47", ""}.alertTest("suspended", "2h45m", 1),
		cronJob{"locks", "", "", "86400x287"}.alertTest("not yet due", "23h", 0),
		cronJob{"locks", daily, "60x575", nextDay}.alertTest("daily, between runs", "23h", 0),
		cronJob{"locks", daily, "60x297 89400x277", nextDay}.alertTest("daily, and slow", "26h", 0),
		cronJob{"locks", daily, "60x575", nextDay}.alertTest("daily, and failed", "26h", 1),
	}
	rules := func(values string) any {
		return field(renderAll(t, chart, "--set", "prometheusRule.enabled=true,"+values)["PrometheusRule/holdfast"], "spec")
	}
	dir := t.TempDir()
	write(t, dir+"/rules.yaml", toYAML(t, objects{"groups": []any{field(rules("backup.enabled=true"), "groups.1")}}))
	run(t, "promtool", "test", "rules", write(t, dir+"/test.yaml", toYAML(t, objects{"rule_files": []string{"rules.yaml"}, "tests": tests})))

	for _, values := range []string{"backup.enabled=false", "backup.enabled=true,stopped=true"} {
		if strings.Contains(toYAML(t, rules(values)), "HoldfastBackupOld") {
			t.Errorf("with %s, the chart takes no backups, but has their alert", values)
		}
	}
}
