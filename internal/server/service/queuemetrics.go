package service

import (
	"context"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"holdfast/internal/server/contention"
	"holdfast/internal/server/gauges"
)

// queueMetrics analyzes the queues when it is scraped, at most once per second.
// Metrics need no credential, so they have no lock names.
type queueMetrics struct {
	service *Service

	mu      sync.Mutex
	report  contention.Report
	expires time.Time
}

var (
	deadlocksDesc  = prometheus.NewDesc("holdfast_possible_deadlocks", "Cycles of sessions that wait for each other; 0 on followers.", nil, nil)
	incompleteDesc = prometheus.NewDesc("holdfast_queue_analysis_incomplete", "1 if the queue metrics are lower bounds, because the analysis reached a limit.", nil, nil)
)

// Describe implements [prometheus.Collector].
func (*queueMetrics) Describe(ch chan<- *prometheus.Desc) {
	for _, d := range append([]*prometheus.Desc{deadlocksDesc, incompleteDesc}, gauges.QueueDescs...) {
		ch <- d
	}
}

// Collect implements [prometheus.Collector].
func (m *queueMetrics) Collect(ch chan<- prometheus.Metric) {
	r := m.cached()
	gauges.Queues(ch, &r)
	gauges.Send(ch, deadlocksDesc, r.DeadlockCount)
	gauges.Send(ch, incompleteDesc, gauges.OneIf(r.Incomplete))
}

func (m *queueMetrics) cached() contention.Report {
	m.mu.Lock()
	defer m.mu.Unlock()
	if time.Now().After(m.expires) {
		m.report = m.analyze()
		m.expires = time.Now().Add(time.Second)
	}
	return m.report
}

func (m *queueMetrics) analyze() contention.Report {
	s := m.service
	if st := s.node.Status(); st.LeaderID != st.NodeID {
		return contention.Report{} // only the leader's clock advances between entries
	}
	if !s.node.Hung() {
		ctx, cancel := context.WithTimeout(s.stopping, time.Second)
		defer cancel()
		if state, info, err := s.snapshot(ctx, true); err == nil {
			return contention.Analyze(state, info.Clock, func(string) bool { return true })
		}
	}
	return contention.Report{Incomplete: true}
}
