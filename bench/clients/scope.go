package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"

	"holdfast/internal/harness/proc"
	"holdfast/internal/testkit/pgtest"
)

// scopeTable measures Python's job scope on a database that syncs every commit.
func scopeTable(ctx context.Context, out io.Writer, python string) error {
	database, err := pgtest.StartOnDisk()
	if err != nil {
		return err
	}
	defer database.Stop()
	cmd := exec.CommandContext(ctx, python, "bench/clients/scope.py", database.TCP("postgres"), fmt.Sprint(*rounds))
	cmd.Env = append(proc.Environ(), "PYTHONPATH=clients/python/src")
	cmd.Stdout, cmd.Stderr = out, os.Stderr
	return cmd.Run()
}
