package httpgate_test

import (
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"holdfast/gate/door"
	"holdfast/gate/httpgate"
)

// BenchmarkGuard sends guarded and plain requests in turn over loopback, one
// client each, and prints what the gate costs: the ratio of the medians, and
// both medians and 99th percentiles in microseconds.
func BenchmarkGuard(b *testing.B) {
	d, err := door.New(b.Context(), door.Config{Lock: "invoices", Marks: door.MemoryMarks(), Logger: quiet})
	if err != nil {
		b.Fatal(err)
	}
	if err := d.Arm(b.Context(), token(5)); err != nil {
		b.Fatal(err)
	}
	work := http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { _, _ = io.Copy(io.Discard, r.Body) })
	var took [2][]time.Duration
	var servers [2]*httptest.Server
	for i, h := range []http.Handler{work, httpgate.Guard(d, httpgate.Options{})(work)} {
		servers[i] = httptest.NewServer(h)
		defer servers[i].Close()
	}
	text := token(5).String()
	for b.Loop() {
		for i, s := range servers {
			req, err := http.NewRequestWithContext(b.Context(), http.MethodPost, s.URL, strings.NewReader("a small body"))
			if err != nil {
				b.Fatal(err)
			}
			req.Header.Set(httpgate.Header, text) // both carry it: only the gate differs
			start := time.Now()
			resp, err := s.Client().Do(req)
			if err != nil {
				b.Fatal(err)
			}
			_, _ = io.Copy(io.Discard, resp.Body)
			resp.Body.Close()
			took[i] = append(took[i], time.Since(start))
			if resp.StatusCode != http.StatusOK {
				b.Fatal(resp.Status)
			}
		}
	}
	at := func(i int, part float64) float64 {
		slices.Sort(took[i])
		return took[i][int(part*float64(len(took[i])-1))].Seconds() * 1e6
	}
	b.ReportMetric(at(1, 0.5)/at(0, 0.5), "guarded/plain")
	b.ReportMetric(at(0, 0.5), "plain-p50-µs")
	b.ReportMetric(at(1, 0.5), "guarded-p50-µs")
	b.ReportMetric(at(0, 0.99), "plain-p99-µs")
	b.ReportMetric(at(1, 0.99), "guarded-p99-µs")
}
