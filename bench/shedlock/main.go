// Command shedlock compares the Java client on the PostgreSQL engine with ShedLock's JDBC provider,
// on a server that syncs its commits. Run it with make bench-shedlock.
package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"

	"holdfast/bench/internal/testbed"
	"holdfast/internal/testkit/pgtest"
)

func main() { testbed.Main("shedlock", run) }

func run(ctx context.Context) (err error) {
	server, err := pgtest.StartOnDisk("autovacuum_naptime=1min", "shared_buffers=128MB")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, server.Stop()) }()
	machine, err := testbed.DescribeMachine(server.Dir())
	if err != nil {
		return err
	}
	fmt.Printf("%s\n\n", machine)

	url := fmt.Sprintf("jdbc:postgresql://127.0.0.1:%d/postgres?user=postgres", server.Port())
	worker := exec.CommandContext(ctx, "clients/java/bench/worker", "ShedLockRates", url)
	worker.Env = append(os.Environ(), "BENCH_TREE=.")
	worker.Stdout = os.Stdout
	worker.Stderr = os.Stderr
	return worker.Run()
}
