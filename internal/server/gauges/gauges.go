// Package gauges has the metrics about queues and jobs. A server and the console of the PostgreSQL
// engine both export them, so that the same alerts work for either.
package gauges

import (
	"github.com/prometheus/client_golang/prometheus"

	"holdfast/internal/server/contention"
	"holdfast/internal/state/jobhealth"
)

var (
	waiters = prometheus.NewDesc("holdfast_waiters", "Queued lock requests; 0 on followers.", nil, nil)
	longest = prometheus.NewDesc("holdfast_longest_queue", "Requests in the longest queue; 0 on followers.", nil, nil)
	oldest  = prometheus.NewDesc("holdfast_oldest_waiter_seconds",
		"Longest wait at the head of a queue, by kind: candidate if it is in an election or publishes a value, "+
			"standby if its key is running, else plain; 0 on followers.",
		[]string{"kind"}, nil)
	holdsOverdue = prometheus.NewDesc("holdfast_holds_overdue",
		"ShedLock jobs that still hold their lock after their lockAtMostFor; 0 on followers.", nil, nil)

	jobs = prometheus.NewDesc("holdfast_jobs",
		"Jobs, by state: healthy, failed or overdue. A job can be both failed and overdue; 0 on followers.",
		[]string{"state"}, nil)
	jobsFailing = prometheus.NewDesc("holdfast_jobs_with_failed_keys",
		"Jobs that have a failed key; 0 on followers.", nil, nil)
	jobsMissing = prometheus.NewDesc("holdfast_jobs_with_missed_occurrences",
		"Jobs with a recent occurrence that got no run; 0 on followers.", nil, nil)

	jobMissed = prometheus.NewDesc("holdfast_job_missed",
		"1 for ten minutes after the deadline of an occurrence that got no run.", []string{"lock"}, nil)
	jobFailedKeys = prometheus.NewDesc("holdfast_job_failed_keys", "The job's failed keys.", []string{"lock"}, nil)
	jobFailed     = prometheus.NewDesc("holdfast_job_failed",
		"1 if the job's last run failed, was lost or did not start, unless dismissed.", []string{"lock"}, nil)
	jobOverdue = prometheus.NewDesc("holdfast_job_overdue",
		"1 if the job has missed its declared or estimated deadline.", []string{"lock"}, nil)
	jobSuccess = prometheus.NewDesc("holdfast_job_last_success_timestamp_seconds",
		"When the job's last successful run ended; 0 if none is remembered.", []string{"lock"}, nil)
)

// These describe the metrics of [Queues], [JobTotals] and [Job].
var (
	QueueDescs    = []*prometheus.Desc{waiters, longest, oldest, holdsOverdue}
	JobTotalDescs = []*prometheus.Desc{jobs, jobsFailing, jobsMissing}
	JobDescs      = []*prometheus.Desc{jobFailed, jobFailedKeys, jobOverdue, jobMissed, jobSuccess}
)

// Send sends one gauge.
func Send[N int | int64 | uint32 | float64](ch chan<- prometheus.Metric, d *prometheus.Desc, n N, labels ...string) {
	ch <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, float64(n), labels...)
}

// OneIf returns the value of a gauge that is true or false.
func OneIf(b bool) int {
	if b {
		return 1
	}
	return 0
}

// Queues sends the metrics about waiters and overdue holders. They name no lock.
func Queues(ch chan<- prometheus.Metric, r *contention.Report) {
	Send(ch, waiters, r.Waiters)
	Send(ch, longest, r.LongestQueue)
	Send(ch, oldest, r.OldestPlain.Seconds(), "plain")
	Send(ch, oldest, r.OldestCandidate.Seconds(), "candidate")
	Send(ch, oldest, r.OldestStandby.Seconds(), "standby")
	Send(ch, holdsOverdue, r.OverdueCount)
}

// JobTotals sends the counts of jobs. They name no lock.
func JobTotals(ch chan<- prometheus.Metric, r *jobhealth.Report) {
	Send(ch, jobs, r.Healthy, "healthy")
	Send(ch, jobs, r.Failed, "failed")
	Send(ch, jobs, r.Overdue, "overdue")
	Send(ch, jobsFailing, r.WithFailedKeys)
	Send(ch, jobsMissing, r.Missed)
}

// Job sends the metrics that have a job's lock as their label.
func Job(ch chan<- prometheus.Metric, j *jobhealth.Health) {
	Send(ch, jobFailed, OneIf(j.LastRunFailing), j.Lock)
	Send(ch, jobFailedKeys, j.FailedKeys, j.Lock)
	Send(ch, jobOverdue, OneIf(j.Overdue), j.Lock)
	Send(ch, jobMissed, OneIf(!j.Missed.IsZero()), j.Lock)
	Send(ch, jobSuccess, j.SucceededAt/1000, j.Lock)
}
