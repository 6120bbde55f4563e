package service

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"holdfast/server/core"
)

// maxMetricJobs bounds the number of series: a job has at most four. Keys are never labels.
const maxMetricJobs = 1000

var (
	runsDesc    = prometheus.NewDesc("holdfast_job_runs_total", "Ended runs in the whole cluster, by outcome. Every member reports the same count.", []string{"outcome"}, nil)
	evictedDesc = prometheus.NewDesc("holdfast_job_keys_forgotten_early_total", "Keys that were forgotten before their time, in the whole cluster.", nil, nil)
	jobsDesc    = prometheus.NewDesc("holdfast_jobs", "Locks that have runs, by state: healthy, failed or overdue. A job can be both failed and overdue; 0 on followers.", []string{"state"}, nil)

	jobFailedDesc  = prometheus.NewDesc("holdfast_job_failed", "1 if the job's last ended run failed or was lost.", []string{"lock"}, nil)
	jobOverdueDesc = prometheus.NewDesc("holdfast_job_overdue", "1 if, judging by the intervals between the job's runs, another should have ended.", []string{"lock"}, nil)
	jobSuccessDesc = prometheus.NewDesc("holdfast_job_last_success_timestamp_seconds", "When the job's last successful run ended; 0 if none is remembered.", []string{"lock"}, nil)
	jobEvictedDesc = prometheus.NewDesc("holdfast_job_forgotten_keys", "Keys of the job that were forgotten before their time, and can run again.", []string{"lock"}, nil)
)

// jobMetrics surveys the jobs when it is scraped, at most once per second. It collects the
// totals, which name no lock.
type jobMetrics struct {
	service *Service

	mu      sync.Mutex
	report  JobReport
	totals  *core.RunTotals // nil until the state could be read
	expires time.Time
}

func (m *jobMetrics) cached() (JobReport, *core.RunTotals) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if s := m.service; time.Now().After(m.expires) && !s.node.Hung() {
		ctx, cancel := context.WithTimeout(s.stopping, time.Second)
		defer cancel()
		if state, info, err := s.snapshot(ctx, true); err == nil {
			m.report, m.totals = JobReport{}, new(state.RunTotals())
			if st := s.node.Status(); st.LeaderID == st.NodeID { // a follower may be far behind
				m.report = surveyJobs(state, info.Moment, func(string) bool { return true })
			}
		}
		m.expires = time.Now().Add(time.Second)
	}
	return m.report, m.totals
}

// Describe implements [prometheus.Collector].
func (*jobMetrics) Describe(ch chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{runsDesc, evictedDesc, jobsDesc} {
		ch <- d
	}
}

// Collect implements [prometheus.Collector].
func (m *jobMetrics) Collect(ch chan<- prometheus.Metric) {
	r, totals := m.cached()
	states := map[string]float64{"healthy": float64(len(r.Healthy)), "failed": 0, "overdue": 0}
	for _, j := range r.Unhealthy {
		states["failed"] += oneIf(j.Failed())
		states["overdue"] += oneIf(j.Overdue)
	}
	for state, n := range states {
		ch <- prometheus.MustNewConstMetric(jobsDesc, prometheus.GaugeValue, n, state)
	}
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
	for _, d := range []*prometheus.Desc{jobFailedDesc, jobOverdueDesc, jobSuccessDesc, jobEvictedDesc} {
		ch <- d
	}
}

// Collect implements [prometheus.Collector].
func (m namedJobMetrics) Collect(ch chan<- prometheus.Metric) {
	r, _ := m.source.cached()
	jobs := slices.Concat(r.Unhealthy, r.Healthy)
	for _, j := range jobs[:min(len(jobs), maxMetricJobs)] {
		gauge := func(d *prometheus.Desc, value float64) {
			ch <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, value, j.Lock)
		}
		var succeeded int64
		if j.LastSuccess != nil {
			succeeded = m.source.service.now().Run(j.LastSuccess).EndedAt.Unix()
		}
		gauge(jobFailedDesc, oneIf(j.Failed()))
		gauge(jobOverdueDesc, oneIf(j.Overdue))
		gauge(jobSuccessDesc, float64(succeeded))
		gauge(jobEvictedDesc, float64(j.ForgottenEarly))
	}
}

func oneIf(b bool) float64 {
	if b {
		return 1
	}
	return 0
}
