//go:build integration

package main

import (
	"context"
	"database/sql"
	"fmt"
	"os"
	"strings"
	"syscall"
	"testing"

	"holdfast/engine/cluster"
	"holdfast/internal/harness/localcluster"
	"holdfast/internal/harness/proc"
	"holdfast/internal/testkit/pgtest"
	"holdfast/internal/testkit/testbin"
	"holdfast/internal/testkit/testutil"
	"holdfast/internal/testkit/testwait"
)

// asExample makes the test binary run the example.
const asExample = "HOLDFAST_TEST_EXAMPLE"

func TestMain(m *testing.M) {
	if os.Getenv(asExample) != "" {
		main()
		return
	}
	os.Exit(pgtest.Main(m))
}

type bank struct {
	*testing.T
	dsn     string
	db      *sql.DB
	servers *localcluster.Cluster
}

func TestTransfersConserveTheTotal(t *testing.T) {
	b := &bank{T: t, dsn: pgtest.Shared(t).Database(t)}
	b.db = testutil.OpenDB(t, "pgx", b.dsn)
	var err error
	b.servers, err = localcluster.Start(t.Context(), localcluster.Config{Size: 3, Dir: testutil.MemoryDir(t), Command: []string{testbin.Holdfast(t), "serve"}})
	testutil.Check(t, err)
	t.Cleanup(b.servers.Close)
	testutil.Check(t, b.program("--init").Run())

	first, second := b.start("--ttl=3", "--work=10ms"), b.start("--ttl=3", "--work=10ms")
	b.awaitTransfers(first, func() {})
	b.staleWrite(first)
	for _, workers := range [][2]*proc.Program{{first, second}, {second, first}} {
		paused, running := workers[0], workers[1]
		b.pauseWhileHolding(paused)
		leader, _, err := b.servers.Leader(t.Context())
		testutil.Check(t, err)
		leader.Kill()
		b.awaitTransfers(running, func() {})
		testutil.Check(t, paused.Signal(syscall.SIGCONT))
		testutil.Check(t, b.servers.Start(t.Context(), leader))
		b.awaitTransfers(paused, func() {})
	}
}

// staleWrite pauses a worker and takes its locks away. Its lease is still valid when it
// resumes, so only the gates can stop it.
func (b *bank) staleWrite(other *proc.Program) {
	operator, err := cluster.Dial(b.Context(), b.servers.Endpoints(), &cluster.Options{OpenTimeout: testwait.Timeout})
	testutil.Check(b, err)
	defer operator.Close(context.Background())
	worker := b.start("--ttl=3600", "--work=300ms")
	revoke := func() {
		for id := range accounts {
			name := fmt.Sprint("account/", id)
			lock, err := operator.Get(b.Context(), name, cluster.GetOptions{})
			if err == nil && len(lock.Holders) > 0 && lock.Holders[0].Label == fmt.Sprint("transfers ", worker.Process().PID()) {
				_, _ = operator.Revoke(b.Context(), name, lock.Holders[0].Grant, cluster.RevokeOptions{Now: true, By: "test"}) // repeated if it fails
			}
		}
	}
	// On a busy machine the pause can come after the write.
	for attempt := 1; !strings.Contains(worker.Output(), "write refused: gate sqlgate: stale token"); attempt++ {
		if attempt > 20 {
			b.Fatalf("no write was refused:\n%s", worker.Output())
		}
		b.pauseWhileHolding(worker)
		b.awaitTransfers(other, revoke)
		begun := strings.Count(worker.Output(), "holding")
		testutil.Check(b, worker.Signal(syscall.SIGCONT))
		testutil.Check(b, worker.Await("the next transfer", func() bool { return strings.Count(worker.Output(), "holding") > begun }))
	}
	testutil.Check(b, worker.Stop())
}

func (b *bank) program(args ...string) *proc.Program {
	return &proc.Program{
		Args: append([]string{os.Args[0], "--dsn", b.dsn, "--server", b.servers.Endpoints(), "--transfers=1000000"}, args...),
		Env:  []string{asExample + "=1"}, StopSignal: syscall.SIGTERM,
	}
}

// start returns a worker that has connected. On a busy machine that can take several starts.
func (b *bank) start(args ...string) *proc.Program {
	p := b.program(args...)
	b.Cleanup(p.Kill)
	for starts := 1; ; starts++ {
		testutil.Check(b, p.Start())
		err := p.Await("the first transfer", func() bool { return strings.Contains(p.Output(), "holding") })
		if err == nil {
			return p
		}
		if starts == 3 || p.Running() {
			b.Fatal(err)
		}
	}
}

func (b *bank) pauseWhileHolding(p *proc.Program) {
	testutil.Check(b, p.Await("a held set", func() bool {
		output := strings.TrimSpace(p.Output())
		return strings.HasPrefix(output[strings.LastIndex(output, "\n")+1:], "holding")
	}))
	testutil.Check(b, p.Signal(syscall.SIGSTOP))
}

// awaitTransfers calls meanwhile and checks the total until p has made five more transfers.
func (b *bank) awaitTransfers(p *proc.Program, meanwhile func()) {
	want := strings.Count(p.Output(), "moved") + 5
	testutil.Check(b, p.Await("five transfers", func() bool {
		meanwhile()
		done := strings.Count(p.Output(), "moved") >= want
		var total int
		testutil.Check(b, b.db.QueryRow(`SELECT sum(balance) FROM example_account`).Scan(&total))
		if total != 1000*accounts {
			b.Fatalf("the total is %d, want %d", total, 1000*accounts)
		}
		return done
	}))
}
