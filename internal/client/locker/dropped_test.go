package locker_test

import (
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"holdfast"
	"holdfast/engine/memlock"
	"holdfast/internal/testkit/lockertest"
	"holdfast/internal/testkit/testwait"
)

// A discarded grant freed its lock under the running program.
func TestDiscardedGrants(t *testing.T) {
	t.Parallel()
	const child = "HOLDFAST_TEST_DISCARD"
	if os.Getenv(child) != "" {
		discardGrants(t)
		return
	}
	cmd := exec.Command(os.Args[0], "-test.run=^TestDiscardedGrants$")
	cmd.Env = append(os.Environ(), child+"=1")
	input, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	var output, warnings strings.Builder
	cmd.Stdout = &output
	cmd.Stderr = writerFunc(func(p []byte) { warnings.Write(p); _ = input.Close() })
	if err := cmd.Run(); err != nil || !strings.HasPrefix(warnings.String(), `holdfast: lock "discarded" stays held`) || strings.Contains(warnings.String(), "kept") {
		t.Errorf("%v\nstandard error: %s\nstandard output: %s", err, &warnings, &output)
	}
}

// A busy session defers the cleanups of most of its grants.
func TestDiscardedGrantsOfABusySession(t *testing.T) {
	t.Parallel()
	const grants = 400
	service := memlock.New(nil)
	defer service.Close()
	logger, warnings := countWarnings()
	l, err := holdfast.NewFencedLocker(service.Driver(), &holdfast.Options{TTL: time.Hour, Logger: logger})
	if err != nil {
		t.Fatal(err)
	}
	defer lockertest.Close(l)
	var kept []*holdfast.Grant
	for i := range grants {
		g, err := l.Acquire(t.Context(), fmt.Sprint("lock", i))
		if err != nil {
			t.Fatal(err)
		}
		if i%2 == 0 {
			kept = append(kept, g)
		}
	}
	testwait.Until(t, "the warnings", func() bool { runtime.GC(); return warnings.Load() >= grants/2 })
	if n := l.Stats().Losses; n != 0 {
		t.Errorf("%d grants were lost", n)
	}
	for _, g := range kept {
		if err := g.Err(); err != nil {
			t.Error(err)
		}
	}
}

func countWarnings() (*slog.Logger, *atomic.Int64) {
	count := new(atomic.Int64)
	lines := writerFunc(func([]byte) { count.Add(1) })
	return slog.New(slog.NewTextHandler(lines, &slog.HandlerOptions{Level: slog.LevelWarn})), count
}

type writerFunc func([]byte)

func (f writerFunc) Write(p []byte) (int, error) { f(p); return len(p), nil }

// discardGrants collects garbage until its standard input is closed.
func discardGrants(t *testing.T) {
	service := memlock.New(nil)
	defer service.Close()
	l, err := holdfast.NewFencedLocker(service.Driver(), &holdfast.Options{TTL: time.Hour})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := l.Acquire(t.Context(), "kept", holdfast.UntilClose()); err != nil {
		t.Fatal(err)
	}
	if _, err := l.Acquire(t.Context(), "discarded"); err != nil {
		t.Fatal(err)
	}
	warned := make(chan struct{}, 1)
	go func() { _, _ = fmt.Scanln(); warned <- struct{}{} }()
	testwait.Until(t, "the warning", func() bool { runtime.GC(); return len(warned) > 0 })
	if n := l.Stats().Losses; n != 0 || service.Lock("discarded").Holder == nil {
		t.Errorf("%d grants were lost", n)
	}
	if err := l.Close(t.Context()); err != nil || service.Lock("kept").Holder != nil || service.Lock("discarded").Holder != nil {
		t.Errorf("after Close: %v, %+v, %+v", err, service.Lock("kept"), service.Lock("discarded"))
	}
}
