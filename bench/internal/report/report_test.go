//go:build integration

package report

import (
	"encoding/xml"
	"strings"
	"testing"
)

func series(system, run string, values ...float64) Series {
	s := Series{System: system, Run: run}
	for _, v := range values {
		s.Rounds = append(s.Rounds, Round{Value: v})
	}
	return s
}

func TestTable(t *testing.T) {
	ours := series(Holdfast, "", 90000, 1, 30000)
	failed := Series{System: Etcd, Rounds: []Round{{Value: 1}, {Error: "timeout"}, {Value: 1}}}
	for _, c := range []struct {
		target       Target
		peer         Series
		row, verdict string
	}{
		{Target{Peer: Etcd, Min: 10}, series(Etcd, "", 2000, 4000), "| 30,000 | 3,000 |  |  | 10× |", "≥ 10× etcd: met"},
		{Target{Peer: Etcd, Min: 10}, series(Etcd, "", 3100), "| 9.68× |", "≥ 10× etcd: missed"},
		{Target{Peer: Redis, Max: 0.5}, series(Redis, "", 1e6), "| Redis 1,000,000 | 0.03× |", "≤ 0.5× Redis: met"},
		{Target{Max: 500}, series(Etcd, "", 1e6), "| 1,000,000 |  |  |  |", "≤ 500: missed"},
		{Target{Peer: Etcd, Min: 10}, failed, "| failed |  |  |  |", "≥ 10× etcd: no result"},
		{Target{Peer: Etcd, Min: 10}, series(Redis, "", 1), "| Redis 1 |  |", "no result"},
		{Target{Peer: Baseline, Max: 1}, series(Baseline, "", 1e6), "| 30,000 |  |  |  |  |", "≤ 1× previous release: met"},
	} {
		rs := Results{{Target: c.target, Series: []Series{ours, c.peer}}}
		if got := rs.Markdown(); !strings.HasSuffix(got, c.row+"\n") {
			t.Errorf("want %q at the end of\n%s", c.row, got)
		}
		if got := rs.Text(); !strings.Contains(got, c.verdict) {
			t.Errorf("want %q in\n%s", c.verdict, got)
		}
	}
}

func TestTableComparesWithTheBetterSettingOfEtcd(t *testing.T) {
	for _, c := range []struct {
		unit          string
		toAll, leader float64
		ratio         string
	}{
		{"pairs/s", 2, 4, "2×"},
		{"pairs/s", 4, 2, "2×"},
		{"ms", 16, 32, "0.5×"},
		{"ms", 32, 16, "0.5×"},
	} {
		all := []Series{series(Holdfast, "", 8), series(Etcd, "", c.toAll), series(EtcdLeader, "", c.leader)}
		got := Results{{Unit: c.unit, Target: Target{Peer: Etcd}, Series: all}}.Markdown()
		if !strings.HasSuffix(got, "| "+c.ratio+" |\n") {
			t.Errorf("want the ratio %s in\n%s", c.ratio, got)
		}
	}
}

func TestRerunReplacesOnlyItsOwnSeries(t *testing.T) {
	dir := t.TempDir()
	first := Results{{Name: "b", Order: 2, Series: []Series{series(Holdfast, "first", 10), series(Etcd, "first", 5)}}}
	if err := first.Save(dir); err != nil {
		t.Fatal(err)
	}
	rs, err := Load(dir)
	if err != nil {
		t.Fatal(err)
	}
	rs.Merge(Row{Name: "b", Order: 2, Series: []Series{series(Holdfast, "second", 20)}})
	rs.Merge(Row{Name: "a", Order: 1})
	if len(rs) != 2 || rs[0].Name != "a" || !strings.Contains(rs.Text(), "4× (separate runs)") {
		t.Errorf("got\n%s", rs.Text())
	}
}

func TestPlotIsToScale(t *testing.T) {
	rs := Results{
		{Title: "a < b", Unit: PairsPerSecond, Series: []Series{series(Holdfast, "", 100), series(Etcd, "", 10)}},
		{Unit: "ms", Series: []Series{series(Holdfast, "", 5000)}},
	}
	var svg struct {
		Rects []struct {
			Width float64 `xml:"width,attr"`
		} `xml:"rect"`
	}
	err := xml.Unmarshal([]byte(rs.SVG()), &svg)
	if err != nil || len(svg.Rects) != 3 || svg.Rects[1].Width != barWidth || svg.Rects[2].Width != barWidth/10 {
		t.Errorf("got %+v, %v", svg, err)
	}
}

func TestMedian(t *testing.T) {
	for want, values := range map[float64][]float64{7: {7}, 2: {9, 1, 2}, 3: {100, 2, 1, 4}} {
		first := values[0]
		if got := Median(values); got != want || values[0] != first {
			t.Errorf("got %v and left %v, want %v and the same order", got, values, want)
		}
	}
}

func TestPeakMemoryIsTheHighestOfAllRounds(t *testing.T) {
	rs := Results{{Series: []Series{{Rounds: []Round{{PeakBytes: 1e6}, {PeakBytes: 43e6}, {PeakBytes: 2e6}}}}}}
	if got := rs.Text(); !strings.Contains(got, "peak memory 43 MB") {
		t.Errorf("got\n%s", got)
	}
}
