package main

import (
	"context"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"holdfast/bench/internal/report"
	"holdfast/bench/internal/testbed"
)

func main() {
	testbed.Main("scale", func(ctx context.Context) error { return run(ctx, os.Args[1:], os.Stdout, os.Stderr) })
}

// settings holds the flags.
type settings struct {
	binary   string
	sessions int
	locks    int // of all sessions together
	lines    int
	ttl      time.Duration
	pprof    bool
	keep     bool
	short    bool
	baseline string
	duration time.Duration
	outDir   string
}

func parseFlags(args []string, progress io.Writer) (s settings, err error) {
	flags := flag.NewFlagSet("scale", flag.ContinueOnError)
	flags.SetOutput(progress)
	flags.StringVar(&s.binary, "holdfast", "", "Holdfast `binary` (default: build it)")
	flags.StringVar(&s.baseline, "baseline", "", "older `binary` to compare with, in the short form")
	flags.BoolVar(&s.short, "short", false, "measure only memory, cost per pair, latency, a snapshot and a follower restart")
	flags.DurationVar(&s.duration, "duration", 8*time.Second, "length of each measurement under load")
	flags.StringVar(&s.outDir, "out", "", "`directory` of saved results to merge the figures into")
	flags.IntVar(&s.sessions, "sessions", 100_000, "number of sessions")
	flags.IntVar(&s.locks, "locks", 1_000_000, "total number of held locks")
	flags.IntVar(&s.lines, "lines", 8, "number of connections that the sessions share")
	flags.DurationVar(&s.ttl, "ttl", 10*time.Minute, "TTL of the sessions")
	flags.BoolVar(&s.pprof, "pprof", false, "let the nodes serve profiles, and print their addresses")
	flags.BoolVar(&s.keep, "keep", false, "keep the nodes' directories, and print where they are")
	if err := flags.Parse(args); err != nil {
		return s, err
	}
	switch {
	case flags.NArg() > 0:
		return s, fmt.Errorf("unexpected argument %q: scale takes only flags; see -help", flags.Arg(0))
	case s.lines < 1 || s.sessions < s.lines || s.locks < s.sessions:
		return s, fmt.Errorf("-lines %d, -sessions %d, -locks %d: want at least one session per connection and one lock per session", s.lines, s.sessions, s.locks)
	case s.duration <= 0:
		return s, fmt.Errorf("-duration %v: must be positive", s.duration)
	case s.ttl < 10*time.Second:
		return s, fmt.Errorf("-ttl %v: want 10s or more", s.ttl)
	case s.baseline != "":
		_, err = exec.LookPath(s.baseline)
	}
	return s, err
}

// run is the program: it measures, and prints each figure as soon as it has it.
func run(ctx context.Context, args []string, out, progress io.Writer) error {
	s, err := parseFlags(args, progress)
	if err != nil {
		return err
	}
	dir, err := os.MkdirTemp("", "holdfast-scale-")
	if err != nil {
		return err
	}
	if s.keep {
		fmt.Fprintln(progress, "data is kept in", dir)
	} else {
		defer os.RemoveAll(dir)
	}
	if s.binary == "" {
		s.binary = filepath.Join(dir, "holdfast-binary")
		if text, err := exec.CommandContext(ctx, "go", "build", "-o", s.binary, "holdfast/cmd/holdfast").CombinedOutput(); err != nil {
			return fmt.Errorf("building: %w\n%s", err, text)
		}
	}
	return compare(ctx, s, dir, figures{out: out, progress: progress, began: time.Now()})
}

// compare measures the binary and then the baseline, if any, and saves the results.
func compare(ctx context.Context, s settings, dir string, f figures) error {
	results, err := report.Load(s.outDir)
	if err != nil {
		return err
	}
	machine, err := testbed.DescribeMachine(dir)
	if err != nil {
		return err
	}
	f.tell("machine", "%s", machine)
	for _, system := range []string{report.Holdfast, report.Baseline} {
		if system == report.Baseline {
			if s.baseline == "" {
				break
			}
			s.binary, s.short = s.baseline, true
		}
		f.tell("binary", "%s", s.binary)
		sum, err := measure(ctx, s, filepath.Join(dir, system), f)
		if err != nil {
			return err
		}
		for _, row := range sum.rows(system, machine, s.locks) {
			results.Merge(row)
		}
		if err := results.Save(s.outDir); err != nil {
			return err
		}
	}
	_, err = io.WriteString(f.out, slices.DeleteFunc(results, func(r report.Row) bool { return !strings.HasPrefix(r.Name, "scale-") }).Text())
	return err
}

// measure runs one trial on a new cluster in dir.
func measure(ctx context.Context, s settings, dir string, f figures) (summary, error) {
	if err := os.Mkdir(dir, 0o700); err != nil {
		return summary{}, err
	}
	nodes, err := newFleet(s, dir)
	if err != nil {
		return summary{}, err
	}
	defer nodes.Close()
	t := &trial{settings: s, fleet: nodes, figures: f, dir: dir}
	defer t.close()
	err = t.run(ctx)
	return t.summary, err
}
