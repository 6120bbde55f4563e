package engineconsole

import (
	"net/http"
	"slices"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"holdfast/internal/server/gauges"
)

var upDesc = prometheus.NewDesc("holdfast_engine_up",
	"1 if the console can read the PostgreSQL engine. Otherwise 0, and there are no other metrics.", nil, nil)

func (h *handler) serveMetrics(w http.ResponseWriter, r *http.Request) {
	switch {
	case r.Header.Get("Origin") != "": // no page reads the metrics
		http.Error(w, "cross-origin request refused", http.StatusForbidden)
	case !h.mayRead(r.Context()):
		w.Header().Set("WWW-Authenticate", "Bearer")
		http.Error(w, errNoToken.Msg, http.StatusUnauthorized)
	default:
		registry := prometheus.NewRegistry()
		registry.MustRegister(collector{h.db})
		promhttp.HandlerFor(registry, promhttp.HandlerOpts{}).ServeHTTP(w, r)
	}
}

// A collector exports no metric of a cluster, because that would raise the alerts about one.
type collector struct{ db *database }

// Describe implements [prometheus.Collector].
func (collector) Describe(ch chan<- *prometheus.Desc) {
	ch <- upDesc
	for _, d := range slices.Concat(gauges.QueueDescs, gauges.JobTotalDescs, gauges.JobDescs) {
		ch <- d
	}
}

// Collect implements [prometheus.Collector]. Zeros or old values would pass for healthy ones, so
// it sends none without the database.
func (c collector) Collect(ch chan<- prometheus.Metric) {
	err := c.collect(ch)
	gauges.Send(ch, upDesc, gauges.OneIf(c.db.explain(err) == nil))
}

func (c collector) collect(ch chan<- prometheus.Metric) error {
	if _, err := c.db.check(); err != nil {
		return err
	}
	activity, survey, err := c.db.overview()
	if err != nil {
		return err
	}
	c.db.noteSuccess()
	gauges.Queues(ch, &activity.Report)
	gauges.JobTotals(ch, &survey.Report)
	for _, j := range slices.Concat(survey.Declared, survey.Undeclared) {
		if j.Declared() || j.Unhealthy() { // a label for each order would have no bound
			gauges.Job(ch, &j)
		}
	}
	return nil
}
