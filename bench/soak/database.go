package main

import (
	"bytes"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"net/url"
	"os"
	"strconv"
	"strings"
	"time"

	"holdfast/gate/sqlgate"
	"holdfast/internal/base/platform/proctable"
	"holdfast/internal/base/sleep"
	"holdfast/internal/engine/pgruns"
	"holdfast/internal/testkit/pgtest"
)

// A database is a server with the engine and the gate.
type database struct {
	cluster *pgtest.Cluster
	bouncer *pgtest.Bouncer // nil on the direct route
	admin   *sql.DB
	address string // for the worker
}

// start starts the server. The caller calls stop, also after an error.
func (d *database) start(ctx context.Context, route string) (err error) {
	if route != "direct" && route != "pgbouncer" {
		return errors.New("unknown route: want direct or pgbouncer")
	}
	// Each tenth should see several rounds of autovacuum, as a month would.
	if d.cluster, err = pgtest.Start("max_connections=100", "shared_buffers=128MB", "autovacuum_naptime=5s"); err != nil {
		return err
	}
	authority, err := d.cluster.Secure()
	if err != nil {
		return err
	}
	port := strconv.Itoa(d.cluster.Port())
	if route == "pgbouncer" {
		if d.bouncer, err = d.cluster.StartSecureBouncer(); err != nil {
			return err
		}
		port = d.bouncer.Port()
	}
	d.address = "postgres://postgres:soak@localhost:" + port + "/postgres?sslmode=verify-full&sslrootcert=" + url.QueryEscape(authority)
	if d.admin, err = sql.Open("pgx", d.cluster.DSN("postgres")); err != nil {
		return err
	}
	if _, err := sqlgate.NewPostgres(ctx, d.admin, sqlgate.Config{Lock: ledger, Bound: time.Minute}); err != nil {
		return err
	}
	_, err = d.admin.ExecContext(ctx, `ALTER ROLE postgres PASSWORD 'soak';`+pgruns.UpgradeSQL("holdfast", pgruns.UpgradeOptions{}))
	return err
}

func (d *database) stop() (err error) {
	if d.admin != nil {
		err = d.admin.Close()
	}
	if d.bouncer != nil {
		err = errors.Join(err, d.bouncer.Close())
	}
	if d.cluster != nil {
		err = errors.Join(err, d.cluster.Stop())
	}
	return err
}

// age moves the runs and the maximum holds into the past. Leases keep the real time.
func (d *database) age(ctx context.Context, by time.Duration) error {
	const statements = `
UPDATE holdfast.holdfast_outcome SET started = started - %[1]s, ended = ended - %[1]s, forget = forget - %[1]s;
UPDATE holdfast.holdfast_request SET revoke_at = revoke_at - %[1]s`
	_, err := d.admin.ExecContext(ctx, fmt.Sprintf(statements, fmt.Sprintf("interval '%d s'", by/time.Second)))
	return err
}

// checkRows awaits a keepalive of the long-held lock, and fails if the finished orders have left too much.
func (d *database) checkRows(ctx context.Context, orders, burst int) error {
	const renewal = `SELECT last_renewal FROM holdfast.holdfast_holders WHERE lock = $1`
	var heard time.Time
	for since := time.Now(); heard.Before(since); sleep.For(ctx, 100*time.Millisecond) {
		if err := d.admin.QueryRowContext(ctx, renewal, longHeld).Scan(&heard); err != nil {
			return fmt.Errorf("looking for the long-held lock: %w", err)
		}
	}
	remembered := orders/int(year/remember) + 2*(burst+ledgerKeys)
	for table, most := range map[string]int{
		"outcome": 2 * remembered, "request": burst + ledgerKeys, "lane": 3 * (burst + ledgerKeys),
	} {
		var rows int
		if err := d.admin.QueryRowContext(ctx, `SELECT count(*) FROM holdfast.holdfast_`+table).Scan(&rows); err != nil {
			return err
		}
		if rows > most {
			return fmt.Errorf("holdfast_%s has %d rows, want at most %d", table, rows, most)
		}
	}
	return nil
}

// cpuDuring returns the CPU time of all the server's processes during work.
func (d *database) cpuDuring(work func() error) (time.Duration, error) {
	before := d.cpu()
	if before == 0 {
		return 0, errors.New("cannot read the server's CPU time from /proc")
	}
	err := work()
	return d.cpu() - before, err
}

func (d *database) cpu() time.Duration {
	for {
		parent := processCPU(d.cluster.PID())
		total := parent
		for _, child := range proctable.Children(d.cluster.PID()) {
			total += processCPU(child)
		}
		if processCPU(d.cluster.PID()) == parent { // otherwise a child has exited, and may be left out
			return total
		}
	}
}

// processCPU returns the time of a process and of its children that have exited, or 0 if it is gone.
func processCPU(pid int) (total time.Duration) {
	stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		return 0
	}
	const first, utime, cstime = 3, 14, 17 // as numbered in proc(5)
	fields := strings.Fields(string(stat[bytes.LastIndexByte(stat, ')')+1:]))
	for _, field := range fields[utime-first : cstime-first+1] {
		ticks, _ := strconv.Atoi(field) // the kernel writes decimals
		total += time.Duration(ticks) * 10 * time.Millisecond
	}
	return total
}
