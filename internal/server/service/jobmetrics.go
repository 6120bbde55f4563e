package service

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"holdfast/internal/server/gauges"
	"holdfast/internal/state/core"
	"holdfast/internal/state/jobhealth"
	"holdfast/internal/state/policy"
)

// maxMetricJobs bounds the undeclared jobs that have series, six each. Keys are never labels.
const maxMetricJobs = 1000

var (
	runsDesc    = prometheus.NewDesc("holdfast_job_runs_total", "Ended runs in the whole cluster, by outcome. Every member reports the same count.", []string{"outcome"}, nil)
	evictedDesc = prometheus.NewDesc("holdfast_job_keys_forgotten_early_total", "Keys that were forgotten before their time, in the whole cluster.", nil, nil)

	jobEvictedDesc = prometheus.NewDesc("holdfast_job_forgotten_keys",
		"Keys of the job that were forgotten before their time, and can run again.", []string{"lock"}, nil)
)

// jobMetrics surveys the jobs when it is scraped, at most once per second. It collects the
// totals, which name no lock.
type jobMetrics struct {
	service *Service

	mu      sync.Mutex
	report  jobhealth.Report
	totals  *core.RunTotals // nil until the state could be read
	expires time.Time
}

func (m *jobMetrics) cached() (jobhealth.Report, *core.RunTotals) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if s := m.service; time.Now().After(m.expires) && !s.node.Hung() {
		ctx, cancel := context.WithTimeout(s.stopping, time.Second)
		defer cancel()
		if state, _, err := s.snapshot(ctx, true); err == nil {
			m.report = jobhealth.Report{}
			m.totals = new(state.RunTotals())
			if st := s.node.Status(); st.LeaderID == st.NodeID { // a follower may be far behind
				m.report = surveyJobs(state, time.Now(), policy.Unrestricted, maxMetricJobs)
			}
		}
		m.expires = time.Now().Add(time.Second)
	}
	return m.report, m.totals
}

// Describe implements [prometheus.Collector].
func (*jobMetrics) Describe(ch chan<- *prometheus.Desc) {
	for _, d := range append([]*prometheus.Desc{runsDesc, evictedDesc}, gauges.JobTotalDescs...) {
		ch <- d
	}
}

// Collect implements [prometheus.Collector].
func (m *jobMetrics) Collect(ch chan<- prometheus.Metric) {
	r, totals := m.cached()
	gauges.JobTotals(ch, &r)
	if totals == nil {
		return
	}
	for outcome, n := range map[core.RunOutcome]uint64{core.RunSucceeded: totals.Succeeded, core.RunFailed: totals.Failed, core.RunLost: totals.Lost} {
		ch <- prometheus.MustNewConstMetric(runsDesc, prometheus.CounterValue, float64(n), RunNames[outcome])
	}
	ch <- prometheus.MustNewConstMetric(evictedDesc, prometheus.CounterValue, float64(totals.ForgottenEarly))
}

// JobMetrics returns the metrics that name the locks of jobs. Like [Service.IdentityMetrics],
// they are not for every client.
func (s *Service) JobMetrics() prometheus.Collector { return namedJobMetrics{s.metrics.jobs} }

type namedJobMetrics struct{ source *jobMetrics }

// Describe implements [prometheus.Collector].
func (namedJobMetrics) Describe(ch chan<- *prometheus.Desc) {
	for _, d := range append([]*prometheus.Desc{jobEvictedDesc}, gauges.JobDescs...) {
		ch <- d
	}
}

// Collect implements [prometheus.Collector].
func (m namedJobMetrics) Collect(ch chan<- prometheus.Metric) {
	r, _ := m.source.cached()
	for _, j := range slices.Concat(r.Declared, r.Undeclared) {
		gauges.Job(ch, &j)
		gauges.Send(ch, jobEvictedDesc, j.ForgottenEarly, j.Lock)
	}
}
