package main

import (
	"context"
	"encoding/json"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"strconv"
	"time"

	"holdfast/bench/internal/testbed"
	"holdfast/internal/harness/port"
	"holdfast/internal/harness/proc"
)

// These expressions count the unhealthy jobs that have an alert, and that the metrics report.
const (
	firingJobs   = `count(ALERTS{alertstate="firing",lock=~"absent|billing"})`
	reportedJobs = `count(max by (lock) (holdfast_job_failed_keys + holdfast_job_overdue) > 0)`
)

type prometheus struct {
	proc.Program
	address string
	cluster *testbed.Cluster
}

func startPrometheus(c *testbed.Cluster, rules string) (*prometheus, error) {
	rules, err := filepath.Abs(rules)
	if err != nil {
		return nil, err
	}
	config := fmt.Appendf(nil, `global: {scrape_interval: 5s, evaluation_interval: 1s}
rule_files: [%q]
scrape_configs: [{job_name: holdfast, static_configs: [{targets: [%q, %q, %q]}]}]
`, rules, c.Nodes[0].Client, c.Nodes[1].Client, c.Nodes[2].Client)
	configFile := filepath.Join(c.Dir, "prometheus.yaml")
	if err := os.WriteFile(configFile, config, 0o600); err != nil {
		return nil, err
	}
	addresses, free, err := port.Reserve(1)
	if err != nil {
		return nil, err
	}
	c.OnClose(free)
	p := &prometheus{address: addresses[0], cluster: c}
	p.Args = []string{"prometheus", "--config.file", configFile, "--storage.tsdb.path", c.Dir + "/tsdb", "--web.listen-address", p.address}
	return p, p.Start()
}

// query returns the value of an expression, or -1 if there is none.
func (p *prometheus) query(ctx context.Context, expression string) int {
	var answer struct {
		Data struct{ Result []struct{ Value [2]any } }
	}
	body, err := p.cluster.Get(ctx, p.address, "/api/v1/query?query="+url.QueryEscape(expression))
	if err != nil || json.Unmarshal(body, &answer) != nil || len(answer.Data.Result) == 0 {
		return -1
	}
	n, _ := strconv.Atoi(fmt.Sprint(answer.Data.Result[0].Value[1]))
	return n
}

// watchAlerts waits for both alerts, and fails if one stops while disturb runs. It also
// requires the metrics at the end, because an alert outlasts them by some minutes.
func (p *prometheus) watchAlerts(ctx context.Context, disturb func(context.Context) error) (summary string, err error) {
	if err := p.Await("both alerts", func() bool { return p.query(ctx, firingJobs) == 2 || ctx.Err() != nil }); err != nil {
		return "", err
	}
	began := time.Now()
	if err := disturb(ctx); err != nil {
		return "", err
	}
	seconds := int(time.Since(began).Seconds())
	gaps := func(count string) int {
		return p.query(ctx, fmt.Sprintf("sum_over_time(((%s or vector(0)) != bool 2)[%ds:1s])", count, seconds))
	}
	silent := gaps(firingJobs)
	summary = fmt.Sprintf("in %d s: %d s without the metrics, %d s without the alerts", seconds, gaps(reportedJobs), silent)
	if n := p.query(ctx, reportedJobs); silent != 0 || n != 2 {
		return summary, fmt.Errorf("an alert stopped, or only %d of 2 jobs are reported", n)
	}
	return summary, nil
}
