//go:build integration

package deploy

import (
	"crypto/rand"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"holdfast/internal/harness/proc"
	"holdfast/internal/testkit/testwait"
)

// The manual named no port and no credential. Under an access policy, a scrape of the client
// port then lacked the metrics about identities, and their alerts never fired.
func TestAlertRules(t *testing.T) {
	run(t, "promtool", "check", "rules", "prometheus/alerts.yaml")
	run(t, "promtool", "test", "rules", "prometheus/alerts_test.yaml")
	rules := find(t, "prometheus/alerts.yaml", `(?s)groups:(.*)`)
	for _, alert := range regexp.MustCompile(`Holdfast\w+`).FindAllString(rules, -1) {
		find(t, "prometheus/alerts_test.yaml", `alertname="(`+alert+`)"}', value`)
	}

	h, dir := startImage(t)
	token := fillQuota(t, h, dir)
	has := startPrometheus(t, dir, token, h)
	for _, job := range []string{"holdfast", "helm"} {
		testwait.Until(t, "the quota alert of the job "+job, func() bool {
			return has(fmt.Sprintf(`ALERTS{alertname="HoldfastQuotaAlmostReached",identity="billing",job=%q}`, job))
		})
		for _, series := range regexp.MustCompile(`holdfast_\w+(\{.*?\})?`).FindAllString(rules, -1) {
			if series == "holdfast_engine_up" {
				continue // only the console of the PostgreSQL engine has it
			}
			// Any scrape counts, because the latest may have timed out on a busy machine.
			if !has(fmt.Sprintf(`last_over_time(%s[1h]) and on (job) up{job=%q}`, series, job)) {
				t.Errorf("the scrape of the job %s lacks %s", job, series)
			}
		}
	}

	// The same scrape without the token names nobody.
	page := run(t, "curl", "-fsS", "--noproxy", "*", "--cacert", dir+"/client/ca.pem", "--cert", dir+"/client/cert.pem", "--key", dir+"/client/key.pem",
		fmt.Sprintf("https://%s:7433/metrics", h))
	if !strings.Contains(page, "\nholdfast_is_leader ") || strings.Contains(page, "billing") {
		t.Errorf("a scrape without a token got:\n%s", page)
	}
}

// fillQuota applies the manual's policy for Prometheus, with an identity that uses 80% of a
// quota. It returns the token of Prometheus.
func fillQuota(t *testing.T, h host, dir string) (token string) {
	token, billing := rand.Text(), rand.Text()
	policy := strings.NewReplacer(
		"TOKEN", token,
		"roles:\n", "roles:\n  admin: [{allow: [operate], locks: ['*']}]\n  billing: [{allow: [lock], locks: [billing]}]\n",
		"identities:\n", fmt.Sprintf("identities:\n  ops: {roles: [admin], tokens: [%s]}\n  billing: {roles: [billing], tokens: [%s], quotas: {locks: 10}}\n", rand.Text(), billing),
	).Replace(find(t, "../docs/operate/monitoring.md", "(?s)```yaml\n(roles:.*?)```"))
	retry(t, append([]string{"auth", "apply", write(t, dir+"/policy.yaml", policy)}, h.flags(dir+"/operator")...)...)
	as := append(h.flags(dir+"/client"), "--auth-token-file", write(t, dir+"/billing.token", billing))
	for i := range 8 {
		retry(t, append([]string{"lock", "acquire", fmt.Sprint("billing/", i), "--for", "1h", "--handle", fmt.Sprint(dir, "/handle", i)}, as...)...)
	}
	return token
}

// startPrometheus runs the shipped configuration for a cluster with a policy, or without a token the
// other one. It adds the job "helm", which scrapes the first host as the chart's annotations ask.
// has reports whether a query has a result.
func startPrometheus(t *testing.T, dir, token string, hosts ...host) (has func(query string) bool) {
	file, h, targets := "prometheus-no-policy.yaml", hosts[0], ""
	if token != "" {
		file = "prometheus.yaml"
		write(t, dir+"/client/token", token+"\n")
	}
	for _, h := range hosts {
		targets += `"` + string(h) + `$1",`
	}
	config := find(t, "prometheus/"+file, `(?s)(.*)`)
	config = regexp.MustCompile(`"10\.0\.0\.1(:\d+)".*\]`).ReplaceAllString(config, targets+"]")
	config = strings.ReplaceAll(config, "_interval: 15s", "_interval: 1s")
	config += fmt.Sprintf("  - {job_name: helm, static_configs: [{targets: ['%s:%s']}]}\n", h, find(t, "helm/holdfast/values.yaml", `prometheus.io/port: "(\d+)"`))
	if strings.Contains(config, "10.0.0.") {
		t.Fatalf("a target was not replaced:\n%s", config)
	}
	home := t.TempDir()
	if err := os.Symlink(dir+"/client", filepath.Join(home, "holdfast")); err != nil {
		t.Fatal(err)
	}
	write(t, home+"/alerts.yaml", find(t, "prometheus/alerts.yaml", `(?s)(.*)`))
	p := &proc.Program{LogWriter: t.Output(), Args: []string{
		"prometheus", "--config.file", write(t, home+"/prometheus.yaml", config), "--storage.tsdb.path", home + "/data",
		"--web.listen-address", string(h) + ":9090", "--log.level", "warn",
	}}
	if err := p.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(p.Kill)
	return func(query string) bool {
		return strings.Contains(h.await(t, 9090, "/api/v1/query?query="+url.QueryEscape(query)), `"metric"`)
	}
}
