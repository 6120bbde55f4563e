package main

import (
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strconv"
	"time"

	"holdfast/internal/harness/localcluster"
	"holdfast/internal/harness/proc"
)

const firing = `count(ALERTS{alertstate="firing",lock=~"absent|billing"})`

type prometheus struct {
	*proc.Program
	address string
	since   time.Time // both alerts were firing
}

func startPrometheus(dir string, nodes []*localcluster.Node) (*prometheus, error) {
	ruleFile, err := filepath.Abs(*rules)
	if err != nil {
		return nil, err
	}
	config := fmt.Appendf(nil, `global: {scrape_interval: 5s, evaluation_interval: 1s}
rule_files: [%q]
scrape_configs: [{job_name: holdfast, static_configs: [{targets: [%q, %q, %q]}]}]
`, ruleFile, nodes[0].Client, nodes[1].Client, nodes[2].Client)
	if err := os.WriteFile(dir+"/prometheus.yaml", config, 0o600); err != nil {
		return nil, err
	}
	free, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, err
	}
	p := &prometheus{address: free.Addr().String()}
	_ = free.Close()
	p.Program = &proc.Program{Args: []string{
		"prometheus", "--config.file", dir + "/prometheus.yaml", "--storage.tsdb.path", dir + "/tsdb", "--web.listen-address", p.address,
	}}
	return p, p.Start()
}

func get(address string) ([]byte, error) {
	res, err := (&http.Client{Timeout: time.Minute}).Get(address)
	if err != nil {
		return nil, err
	}
	defer res.Body.Close()
	if res.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("get %s: %s", address, res.Status)
	}
	return io.ReadAll(res.Body)
}

// query returns the value of an expression, or -1 if there is none.
func (p *prometheus) query(expression string) int {
	var answer struct {
		Data struct{ Result []struct{ Value [2]any } }
	}
	body, err := get("http://" + p.address + "/api/v1/query?query=" + url.QueryEscape(expression))
	if err != nil || json.Unmarshal(body, &answer) != nil || len(answer.Data.Result) == 0 {
		return -1
	}
	n, _ := strconv.Atoi(fmt.Sprint(answer.Data.Result[0].Value[1]))
	return n
}

func (p *prometheus) awaitAlerts() error {
	err := p.Await("both alerts", func() bool { return p.query(firing) == 2 })
	p.since = time.Now()
	return err
}

// checkAlerts also requires the metrics, because an alert outlasts them by some minutes.
func (p *prometheus) checkAlerts() error {
	const reported = `count(max by (lock) (holdfast_job_failed_keys + holdfast_job_overdue) > 0)`
	seconds := int(time.Since(p.since).Seconds())
	gaps := func(count string) int {
		return p.query(fmt.Sprintf("sum_over_time(((%s or vector(0)) != bool 2)[%ds:1s])", count, seconds))
	}
	silent := gaps(firing)
	fmt.Printf("%d changes of leader in %d s: %d s without the metrics, %d s without the alerts\n", *changes, seconds, gaps(reported), silent)
	if n := p.query(reported); silent != 0 || n != 2 {
		return fmt.Errorf("an alert stopped, or only %d of 2 jobs are reported", n)
	}
	return nil
}
