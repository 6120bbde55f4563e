package main

import (
	"context"
	"database/sql"
	"fmt"
	"io"
	"time"

	"holdfast/bench/internal/systems"
	"holdfast/bench/internal/testbed"
	"holdfast/internal/testkit/mariatest"
)

const mysqlRow = "Python, SQLAlchemy on MySQL"

// mysqlTable compares a fenced block and a job scope with the same update under GET_LOCK.
func mysqlTable(ctx context.Context, out io.Writer, python string) error {
	database, err := mariatest.StartMySQLOnDisk()
	if err != nil {
		return err
	}
	defer database.Stop()
	db, err := sql.Open("mysql", database.DSN("test")+"?multiStatements=true")
	if err != nil {
		return err
	}
	defer db.Close()
	_, err = db.ExecContext(ctx, `CREATE TABLE jobs (name varchar(9) PRIMARY KEY, runs bigint NOT NULL);
		INSERT INTO jobs VALUES ('block', 0), ('scope', 0), ('named', 0)`)
	if err != nil {
		return err
	}
	if err := execute(ctx, *holdfastProgram, "gate", "sql", "install", "--dsn", database.URL("test")); err != nil {
		return err
	}
	servers, err := testbed.Start(ctx, systems.Holdfast{Binary: *holdfastProgram}, testbed.Config{Size: 1}, "")
	if err != nil {
		return err
	}
	defer servers.Close()
	clients := []*client{{mode: "named", tree: "."}, {mode: "block", tree: ".", servers: servers}, {mode: "scope", tree: ".", servers: servers}}
	arguments := func(c *client) []string { return []string{c.mode, database.URL("test")} }
	return withWorkers(ctx, []string{python, "bench/clients/job_mysql.py"}, arguments, clients, func(workers []*worker) error {
		if err := measurePairs(workers, time.Second); err != nil {
			return err
		}
		fmt.Fprintf(out, "| %s | Jobs/s | Time per job |\n|---|--:|--:|\n", mysqlRow)
		for i, name := range []string{"`GET_LOCK`", "Fenced block", "Job scope"} {
			w := workers[i]
			var committed int
			if err := db.QueryRowContext(ctx, `SELECT runs FROM jobs WHERE name = ?`, w.mode).Scan(&committed); err != nil {
				return err
			}
			if committed != w.reported {
				return fmt.Errorf("%s: the worker reported %d jobs, but committed %d", w.mode, w.reported, committed)
			}
			fmt.Fprintf(out, "| %s | %.0f | %.2f× |\n", name, w.rate(), clients[0].rate()/w.rate())
		}
		return nil
	})
}
