package locker_test

import (
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"testing"
	"time"

	"holdfast"
	"holdfast/engine/memlock"
	"holdfast/internal/testkit/testwait"
)

// Without a logger, a discarded grant was abandoned in silence, and nothing could keep it.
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
	if err := cmd.Run(); err != nil || !strings.HasPrefix(warnings.String(), `holdfast: lock "abandoned" is no longer held`) || strings.Contains(warnings.String(), "kept") {
		t.Errorf("%v\nstandard error: %s\nstandard output: %s", err, &warnings, &output)
	}
}

// A busy session defers the cleanups of most of its grants.
func TestDiscardedGrantsOfABusySession(t *testing.T) {
	t.Parallel()
	const grants = 400
	service := memlock.New(nil)
	defer service.Close()
	l, err := holdfast.NewFencedLocker(service.Driver(), &holdfast.Options{TTL: time.Hour})
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close(t.Context())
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
	testwait.Until(t, "the losses", func() bool { runtime.GC(); return l.Stats().Losses >= grants/2 })
	for _, g := range kept {
		if err := g.Err(); err != nil {
			t.Error(err)
		}
	}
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
	if _, err := l.Acquire(t.Context(), "abandoned"); err != nil {
		t.Fatal(err)
	}
	warned := make(chan struct{}, 1)
	go func() { _, _ = fmt.Scanln(); warned <- struct{}{} }()
	testwait.Until(t, "the warning", func() bool { runtime.GC(); return len(warned) > 0 })
	if n := l.Stats().Losses; n != 1 {
		t.Errorf("%d grants were lost", n)
	}
	if err := l.Close(t.Context()); err != nil || service.Lock("kept").Holder != nil {
		t.Errorf("after Close: %v, %+v", err, service.Lock("kept"))
	}
}
