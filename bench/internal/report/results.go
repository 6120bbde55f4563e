// Package report stores benchmark results, checks them against their targets,
// and renders them as text, a Markdown table and an SVG plot.
package report

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"
)

// Names of the systems.
const (
	Holdfast   = "holdfast"
	Etcd       = "etcd"
	EtcdLeader = "etcd-leader"
	ZooKeeper  = "zookeeper"
	Redis      = "redis"
	Baseline   = "baseline" // an older Holdfast binary
)

// PairsPerSecond is the unit of the rows that are plotted.
const PairsPerSecond = "pairs/s"

// A Round is one measurement of one system. Fields that do not apply are zero.
type Round struct {
	Value                float64       // in the row's unit
	P50, P99             time.Duration `json:",omitempty"`
	ClientCPU, ServerCPU time.Duration `json:",omitempty"` // per pair
	PeakBytes            int64         `json:",omitempty"` // resident memory of a measured command
	Note                 string        `json:",omitempty"`
	Error                string        `json:",omitempty"`
}

// A Series is the rounds of one system in one workload.
type Series struct {
	System string
	Run    string // when, where and how it was measured
	Rounds []Round
}

// A Target compares Holdfast's median with that of Peer. Min or Max, if not zero,
// bounds the ratio, or Holdfast's own value if Peer is empty.
type Target struct {
	Peer     string
	Min, Max float64
}

// A Row is the result of one workload.
type Row struct {
	Name, Title, Unit string
	Order             int // position in the table
	Target            Target
	Series            []Series
}

// Results is a list of rows in table order.
type Results []Row

// Median returns the median of each figure, with the highest peak memory and the note of
// the last round. If a round failed, it returns that round.
func (s Series) Median() Round {
	if len(s.Rounds) == 0 {
		return Round{Error: "not measured"}
	}
	for _, r := range s.Rounds {
		if r.Error != "" {
			return r
		}
	}
	return Round{
		Value:     Median(column(s.Rounds, func(r Round) float64 { return r.Value })),
		P50:       Median(column(s.Rounds, func(r Round) time.Duration { return r.P50 })),
		P99:       Median(column(s.Rounds, func(r Round) time.Duration { return r.P99 })),
		ClientCPU: Median(column(s.Rounds, func(r Round) time.Duration { return r.ClientCPU })),
		ServerCPU: Median(column(s.Rounds, func(r Round) time.Duration { return r.ServerCPU })),
		PeakBytes: slices.Max(column(s.Rounds, func(r Round) int64 { return r.PeakBytes })),
		Note:      s.Rounds[len(s.Rounds)-1].Note,
	}
}

// column returns one figure of each round.
func column[T any](rounds []Round, field func(Round) T) (all []T) {
	for _, r := range rounds {
		all = append(all, field(r))
	}
	return all
}

// Median returns the middle value, or the mean of the two in the middle. There must be
// at least one value.
func Median[T float64 | time.Duration](values []T) T {
	sorted := slices.Sorted(slices.Values(values))
	return (sorted[(len(sorted)-1)/2] + sorted[len(sorted)/2]) / 2
}

// series returns the series of a system, which is empty if there is none.
func (r Row) series(system string) Series {
	for _, s := range r.Series {
		if s.System == system {
			return s
		}
	}
	return Series{}
}

// ratio returns Holdfast's median divided by the peer's, or by 1 if peer is empty.
func (r Row) ratio(peer string) (ratio float64, ok bool) {
	ours, theirs := r.series(Holdfast).Median(), Round{Value: 1}
	if peer != "" {
		theirs = r.series(peer).Median()
	}
	return ours.Value / theirs.Value, ours.Error == "" && theirs.Error == "" && theirs.Value > 0
}

// Merge adds a row. Earlier series of the same workload are kept unless the row
// has a new one for that system.
func (rs *Results) Merge(row Row) {
	if i := slices.IndexFunc(*rs, func(r Row) bool { return r.Name == row.Name }); i >= 0 {
		merged := slices.Clone((*rs)[i].Series)
		for _, s := range row.Series {
			if j := slices.IndexFunc(merged, func(old Series) bool { return old.System == s.System }); j >= 0 {
				merged[j] = s
			} else {
				merged = append(merged, s)
			}
		}
		row.Series = merged
		*rs = slices.Delete(*rs, i, i+1)
	}
	*rs = append(*rs, row)
	slices.SortStableFunc(*rs, func(a, b Row) int { return a.Order - b.Order })
}

// Load reads the results saved in dir. There are none if dir is empty or new.
func Load(dir string) (rs Results, err error) {
	if dir == "" {
		return nil, nil
	}
	file := filepath.Join(dir, "results.json")
	data, err := os.ReadFile(file)
	if err == nil {
		err = json.Unmarshal(data, &rs)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("reading %s: %w", file, err)
	}
	return rs, nil
}

// Save writes results.json, table.md and performance.svg to dir, unless dir is "".
func (rs Results) Save(dir string) error {
	if dir == "" {
		return nil
	}
	data, err := json.MarshalIndent(rs, "", "  ")
	if err != nil {
		return err
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	for name, text := range map[string]string{"results.json": string(data) + "\n", "table.md": rs.Markdown(), "performance.svg": rs.SVG()} {
		file := filepath.Join(dir, name)
		if err := os.WriteFile(file+".tmp", []byte(text), 0o644); err != nil {
			return err
		}
		if err := os.Rename(file+".tmp", file); err != nil {
			return err
		}
	}
	return nil
}
