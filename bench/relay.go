package main

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"holdfast/bench/internal/report"
	"holdfast/bench/internal/testbed"
	"holdfast/internal/harness/proc"
	"holdfast/internal/testkit/pgtest"
)

// A psqlJob gives psql a file that repeats one line.
type psqlJob struct {
	name, title string
	line        string
	thousands   int // of lines
	arguments   string
	env         []string // set by prepare
}

// relayWorkloads compare psql under "holdfast run --fence" with psql alone, with synced commits.
func relayWorkloads(s settings, ours system) (all []workload) {
	for _, job := range []*psqlJob{
		{name: "inserts", title: "10,000 autocommit inserts", line: "INSERT INTO item VALUES ('x');\n", thousands: 10, arguments: `-f "$INPUT"`},
		{name: "copy", title: "COPY of 1 GB", line: fmt.Sprintf("%0999d\n", 0), thousands: 1000, arguments: `-c 'COPY item FROM STDIN' <"$INPUT"`},
	} {
		if selected(s.job, job.name) {
			all = append(all, workload{name: "relay-" + job.name, group: "relay", title: "psql under run --fence, " + job.title, unit: "s",
				target: report.Target{Peer: "direct"}, systems: []system{ours.named("direct"), ours},
				cluster: testbed.Config{Size: 1}, rounds: s.roundsOr(5), extraTime: time.Hour, prepare: job.prepare, measure: job.measure})
		}
	}
	return all
}

// prepare starts PostgreSQL, which stops with the cluster, and writes the input.
func (j *psqlJob) prepare(ctx context.Context, t *trial) error {
	postgres, err := pgtest.StartOnDisk("shared_buffers=128MB", "max_wal_size=4GB")
	if err != nil {
		return err
	}
	t.cluster.OnClose(func() { _ = postgres.Stop() })
	url := postgres.TCP("postgres")
	if t.databaseTLS {
		ca, err := postgres.Secure()
		if err != nil {
			return err
		}
		url = fmt.Sprintf("postgres://postgres:bench@localhost:%d/postgres?sslmode=verify-full&sslrootcert=%s", postgres.Port(), ca)
	}
	input := filepath.Join(t.cluster.Dir, "input")
	j.env = []string{"HOLDFAST_SERVER=" + t.cluster.Endpoints(), "DATABASE_URL=" + url, "ADMIN_URL=" + postgres.DSN("postgres"), "INPUT=" + input}
	const install = `psql "$ADMIN_URL" -Xc "ALTER ROLE postgres PASSWORD 'bench'; CREATE TABLE item (v text)"
"$0" gate sql install --dsn "$ADMIN_URL"`
	if _, err := j.run(ctx, "sh", "-ec", install, t.holdfast); err != nil {
		return err
	}
	return j.write(input)
}

func (j *psqlJob) write(path string) error {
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

// measure times the whole command, which includes the lock and the arming.
func (j *psqlJob) measure(ctx context.Context, t *trial) (report.Round, error) {
	if _, err := j.run(ctx, "sh", "-c", `psql "$ADMIN_URL" -X -c 'TRUNCATE item' -c CHECKPOINT`); err != nil {
		return report.Round{}, err
	}
	args := []string{"sh", "-c", `exec psql "$DATABASE_URL" -Xq -v ON_ERROR_STOP=1 ` + j.arguments}
	if t.system == report.Holdfast {
		args = slices.Insert(args, 0, t.holdfast, "run", "bench", "--ttl", "1m", "--fence", "DATABASE_URL", "--")
	}
	return j.run(ctx, args...)
}

// run returns the seconds that a command takes, and the peak memory of its first process.
func (j *psqlJob) run(ctx context.Context, args ...string) (round report.Round, err error) {
	p := &proc.Program{Args: args, Env: j.env}
	began := time.Now()
	if err := p.Start(); err != nil {
		return round, err
	}
	defer p.Kill()
	tick := time.Tick(200 * time.Millisecond)
	for {
		select {
		case <-tick:
			_, peak, _ := testbed.ReadMemory(p.Process().PID()) // it may just have exited
			round.PeakBytes = max(round.PeakBytes, peak)
		case <-ctx.Done():
			return round, context.Cause(ctx)
		case <-p.Process().Done():
			if p.Process().Wait() != nil {
				return round, p.Err()
			}
			round.Value = time.Since(began).Seconds()
			return round, nil
		}
	}
}
