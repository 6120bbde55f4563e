//go:build integration

package deploy

import (
	"regexp"
	"strings"
	"testing"
)

func TestAlertRules(t *testing.T) {
	run(t, "promtool", "check", "rules", "prometheus/alerts.yaml")
	run(t, "promtool", "test", "rules", "prometheus/alerts_test.yaml")
	rules := find(t, "prometheus/alerts.yaml", `(?s)groups:(.*)`)
	for _, alert := range regexp.MustCompile(`Holdfast\w+`).FindAllString(rules, -1) {
		find(t, "prometheus/alerts_test.yaml", `alertname="(`+alert+`)"}', value`)
	}
	metrics := startImage(t).await(t, 7435, "/metrics")
	for _, series := range regexp.MustCompile(`holdfast_\w+(\{\w+=".*?\})?`).FindAllString(rules, -1) {
		if strings.HasPrefix(series, "holdfast_identity_") { // this server has no policy; the manual's table is generated
			find(t, "../docs/reference/metrics.md", "`("+series+"){")
		} else if !strings.Contains(metrics, "\n"+series+" ") && !strings.Contains(metrics, "\n"+series+"{") {
			t.Errorf("the server does not export %s", series)
		}
	}
}
