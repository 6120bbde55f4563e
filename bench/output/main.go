//go:build linux

// Command output measures "holdfast run --output" against the same job without Holdfast,
// which redirects its output and syncs the file. The two alternate, on files under TMPDIR.
package main

import (
	"context"
	"flag"
	"fmt"
	"log"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"syscall"
	"time"

	"holdfast/internal/harness/localcluster"
)

var (
	binary = flag.String("holdfast", "bin/holdfast", "the `executable` to measure")
	size   = flag.Int("bytes", 1e9, "size of the output")
	rounds = flag.Int("rounds", 5, "runs of each job")
)

func main() {
	flag.Parse()
	if *size < 0 || *rounds < 1 || flag.NArg() > 0 {
		log.Fatal("want no arguments, a size and at least one round; see -help")
	}
	if err := run(); err != nil {
		log.Fatal(err)
	}
}

// A job is a command line and its measurements.
type job struct {
	name    string
	args    []string
	times   []time.Duration
	peakKiB int64 // of its largest process
}

func (j *job) measure() error {
	cmd, start := exec.Command(j.args[0], j.args[1:]...), time.Now()
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w: %s", j.name, err, out)
	}
	j.times = append(j.times, time.Since(start).Round(time.Millisecond))
	j.peakKiB = max(j.peakKiB, cmd.ProcessState.SysUsage().(*syscall.Rusage).Maxrss)
	return nil
}

func (j *job) median() time.Duration { return slices.Sorted(slices.Values(j.times))[len(j.times)/2] }

func run() error {
	dir, err := os.MkdirTemp("", "holdfast-output-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	c, err := localcluster.Start(context.Background(), localcluster.Config{Size: 1, Dir: dir, Command: []string{*binary, "serve"}, Timeout: time.Minute})
	if err != nil {
		return err
	}
	defer c.Close()
	bytes, locked := strconv.Itoa(*size), []string{*binary, "run", "export", "--server", c.Endpoints()}
	plain := &job{name: "redirect and sync", args: []string{"sh", "-c", `head -c "$0" /dev/zero >"$1" && sync "$1"`, bytes, dir + "/plain"}}
	fenced := &job{name: "run --output", args: slices.Concat(locked, []string{"--output", dir + "/fenced", "--", "head", "-c", bytes, "/dev/zero"})}
	idle := &job{name: "run -- true", args: slices.Concat(locked, []string{"--", "true"})}
	jobs := []*job{plain, fenced, idle}
	for _, j := range slices.Repeat(jobs, *rounds) {
		if err := j.measure(); err != nil {
			return err
		}
	}
	for _, j := range jobs {
		fmt.Printf("%-18s median %v of %v\n", j.name, j.median(), j.times)
	}
	fmt.Printf("ratio %.2f; the largest process has %d MiB with --output, and %d MiB without\n",
		fenced.median().Seconds()/plain.median().Seconds(), fenced.peakKiB>>10, idle.peakKiB>>10)
	return nil
}
