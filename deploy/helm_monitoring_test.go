//go:build integration

package deploy

import (
	"regexp"
	"strings"
	"testing"
)

func TestChartHasCurrentMonitoringFiles(t *testing.T) {
	for _, name := range []string{"alerts.yaml", "dashboard.json"} {
		if find(t, "prometheus/"+name, `(?s)(.*)`) != find(t, chart+"/files/"+name, `(?s)(.*)`) {
			t.Errorf("the chart's %s is not up to date: run make generate", name)
		}
	}
}

// scopedAlerts has a healthy release beside broken ones, and then a vanished release beside a healthy one.
const scopedAlerts = `
rule_files: [rules.yaml]
tests:
  - interval: 1m
    input_series:
      - {series: 'holdfast_is_leader{job="main",namespace="locks",instance="a"}', values: 1x20}
      - {series: 'up{job="main",namespace="locks",instance="b"}', values: 1x10 0x10}
      - {series: 'holdfast_is_leader{job="main",namespace="other",instance="a"}', values: 0x20}
      - {series: 'up{job="holdfast",namespace="locks",instance="a"}', values: 0x20}
    promql_expr_test:
      - {expr: ALERTS, eval_time: 9m, exp_samples: []}
      - expr: count by (alertname, instance) (ALERTS)
        eval_time: 19m
        exp_samples: [{labels: '{alertname="HoldfastMemberDown",instance="b"}', value: 1}]
  - interval: 1m
    input_series:
      - {series: 'holdfast_is_leader{job="main",namespace="other",instance="a"}', values: 1x20}
    promql_expr_test:
      - expr: count by (alertname, job, namespace) (ALERTS)
        eval_time: 9m
        exp_samples: [{labels: '{alertname="HoldfastNoLeader",job="main",namespace="locks"}', value: 1}]
`

func TestHelmMonitoring(t *testing.T) {
	all, dir := renderAll(t, chart, "--set", allFeatures+",fullnameOverride=main"), t.TempDir()
	rules := toYAML(t, field(all["PrometheusRule/main"], "spec"))
	write(t, dir+"/rules.yaml", rules)
	run(t, "promtool", "test", "rules", write(t, dir+"/test.yaml", scopedAlerts))

	series := regexp.MustCompile(`holdfast[_:][\w:]+(.*)`)
	for _, rule := range field(all["PrometheusRule/main"], "spec.groups.0.rules").([]any) {
		for word := range strings.FieldsSeq(field(rule, "expr").(string)) {
			if m := series.FindStringSubmatch(word); m != nil && !strings.HasPrefix(m[1], `{job="main",namespace="locks"`) {
				t.Errorf("%s also selects other releases", word)
			}
		}
	}
	alerts := regexp.MustCompile(`alert: \w+`)
	wantSame(t, alerts.FindAllString(rules, -1), append(alerts.FindAllString(find(t, "prometheus/alerts.yaml", `(?s)(.*)`), -1), "alert: HoldfastBackupOld"))
	wantSame(t, field(all["PodMonitor/main"], "spec.podMetricsEndpoints.0.relabelings.0.replacement"), "main")
	wantSame(t, field(all["PodMonitor/main"], "spec.selector"), field(all["StatefulSet/main"], "spec.selector"))
	wantSame(t, field(all["ConfigMap/main-dashboard"], "data"), objects{"holdfast.json": find(t, "prometheus/dashboard.json", `(?s)(.*)`)})
}
