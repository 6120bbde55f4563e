// Command relay measures psql under "holdfast run --fence" against psql alone, with synced
// commits. The fenced time is that of the whole command, including the lock and the arming.
//
//	go run ./bench/relay -holdfast bin/holdfast
package main

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"time"

	"holdfast/internal/harness/localcluster"
	"holdfast/internal/harness/proc"
	"holdfast/internal/testkit/pgtest"
)

var (
	binary = flag.String("holdfast", "bin/holdfast", "the holdfast binary")
	rounds = flag.Int("rounds", 5, "number of alternating runs")
	only   = flag.String("job", "", "run only this job: inserts or copy")
	secure = flag.Bool("tls", false, "connect to the database with SCRAM and verify-full")
)

// A job gives psql a file that repeats one line.
type job struct {
	name, title string
	line        string
	thousands   int // of lines
	arguments   string
}

var jobs = []job{
	{"inserts", "10,000 autocommit inserts", "INSERT INTO item VALUES ('x');\n", 10, `-f "$INPUT"`},
	{"copy", "COPY of 1 GB", fmt.Sprintf("%0999d\n", 0), 1000, `-c 'COPY item FROM STDIN' <"$INPUT"`},
}

func main() {
	flag.Parse()
	if err := run(); err != nil {
		fmt.Fprintln(os.Stderr, "relay:", err)
		os.Exit(1)
	}
}

func run() (err error) {
	selected := slices.DeleteFunc(jobs, func(j job) bool { return *only != "" && j.name != *only })
	if *rounds < 1 || len(selected) == 0 {
		return errors.New("-rounds must be at least 1, and -job must be inserts or copy")
	}
	dir, err := os.MkdirTemp("", "holdfast-bench-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	service, err := localcluster.Start(context.Background(), localcluster.Config{Size: 1, Dir: dir, Command: []string{*binary, "serve"}})
	if err != nil {
		return err
	}
	defer service.Close()
	postgres, err := pgtest.StartOnDisk("shared_buffers=128MB", "max_wal_size=4GB")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, postgres.Stop()) }()
	url := postgres.TCP("postgres")
	if *secure {
		ca, err := postgres.Secure()
		if err != nil {
			return err
		}
		url = fmt.Sprintf("postgres://postgres:bench@localhost:%d/postgres?sslmode=verify-full&sslrootcert=%s", postgres.Port(), ca)
	}
	input := filepath.Join(dir, "input")
	env := []string{"HOLDFAST_SERVER=" + service.Endpoints(), "DATABASE_URL=" + url, "ADMIN_URL=" + postgres.DSN("postgres"), "INPUT=" + input}
	if _, _, err := timed(env, "sh", "-ec", `psql "$ADMIN_URL" -Xc "ALTER ROLE postgres PASSWORD 'bench'; CREATE TABLE item (v text)"
"$0" gate sql install --dsn "$ADMIN_URL"`, *binary); err != nil {
		return err
	}
	fmt.Println("| Job | Directly | With `--fence` | Ratio | Peak memory of `run` |\n|---|--:|--:|--:|--:|")
	for _, j := range selected {
		if err := j.write(input); err != nil {
			return err
		}
		if err := j.measure(env); err != nil {
			return err
		}
	}
	return nil
}

func (j job) write(path string) error {
	f, err := os.Create(path)
	if err != nil {
		return err
	}
	defer f.Close()
	block := bytes.Repeat([]byte(j.line), 1000)
	for range j.thousands {
		if _, err := f.Write(block); err != nil {
			return err
		}
	}
	return f.Sync()
}

// measure prints the medians of the rounds.
func (j job) measure(env []string) error {
	direct := []string{"sh", "-c", `exec psql "$DATABASE_URL" -Xq -v ON_ERROR_STOP=1 ` + j.arguments}
	commands := [2][]string{direct, append([]string{*binary, "run", "bench", "--ttl", "1m", "--fence", "DATABASE_URL", "--"}, direct...)}
	var seconds [2][]float64
	var peakKB [2]int
	for round := range *rounds {
		for _, side := range []int{round % 2, 1 - round%2} {
			if _, _, err := timed(env, "sh", "-c", `psql "$ADMIN_URL" -X -c 'TRUNCATE item' -c CHECKPOINT`); err != nil {
				return err
			}
			took, kB, err := timed(env, commands[side]...)
			if err != nil {
				return err
			}
			seconds[side], peakKB[side] = append(seconds[side], took.Seconds()), max(peakKB[side], kB)
		}
	}
	fmt.Fprintf(os.Stderr, "%s: directly %.2f, fenced %.2f\n", j.name, seconds[0], seconds[1])
	alone, fenced := median(seconds[0]), median(seconds[1])
	fmt.Printf("| %s | %.2f s | %.2f s | %.2f× | %d MB |\n", j.title, alone, fenced, fenced/alone, peakKB[1]*1024/1e6)
	return nil
}

func median(values []float64) float64 {
	sorted := slices.Sorted(slices.Values(values))
	return (sorted[(len(sorted)-1)/2] + sorted[len(sorted)/2]) / 2
}

var peakResident = regexp.MustCompile(`VmHWM:\s*(\d+)`)

// timed runs a command, and returns its duration and the peak resident memory of its first process.
func timed(env []string, args ...string) (took time.Duration, peakKB int, err error) {
	p, start := &proc.Program{Args: args, Env: env}, time.Now()
	if err := p.Start(); err != nil {
		return 0, 0, err
	}
	for tick := time.Tick(200 * time.Millisecond); ; {
		select {
		case <-tick:
			status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", p.Process().PID())) // it may just have exited
			if m := peakResident.FindSubmatch(status); m != nil {
				peakKB, _ = strconv.Atoi(string(m[1]))
			}
		case <-p.Process().Done():
			if p.Process().Wait() != nil {
				return 0, 0, p.Err()
			}
			return time.Since(start), peakKB, nil
		}
	}
}
