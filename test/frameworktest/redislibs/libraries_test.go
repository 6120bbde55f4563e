//go:build integration && linux

package redislibs

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/alicebob/miniredis/v2"
	"github.com/go-redsync/redsync/v4"
	"github.com/go-redsync/redsync/v4/redis/goredis/v9"
	"github.com/redis/go-redis/v9"

	"holdfast"
	"holdfast/engine/redislock"
	"holdfast/internal/harness/proc"
	"holdfast/internal/testkit/lockertest"
	"holdfast/internal/testkit/redistest"
	"holdfast/internal/testkit/testbin"
	"holdfast/internal/testkit/testutil"
	"holdfast/internal/testkit/testwait"
	"holdfast/internal/testkit/venv"
)

// grants is how often each side of a contest takes the lock.
const grants = 250

var check = testutil.Check

func connect(t *testing.T, addr string) *redis.Client {
	client := redis.NewClient(&redis.Options{Addr: addr})
	t.Cleanup(func() { client.Close() })
	return client
}

func newLocker(t *testing.T, addr string, options ...redislock.Option) *holdfast.EfficiencyLocker {
	o := &holdfast.Options{TTL: time.Hour, KeepaliveInterval: 100 * time.Millisecond, CallTimeout: time.Minute}
	l := testutil.Must(redislock.New(connect(t, addr), o, options...))(t)
	t.Cleanup(func() { check(t, lockertest.Close(l)) })
	return l
}

func run(args ...string) error { return (&proc.Program{Args: args}).Run() }

// repeat pauses between the calls, because none of these locks is fair.
func repeat(times int, call func() error) (err error) {
	for i := 0; i < times && err == nil; i++ {
		err = call()
		<-time.After(10 * time.Millisecond)
	}
	return err
}

// contend runs a shell command under the lock "job", with the engine and with a rival.
func contend(t *testing.T, l *holdfast.EfficiencyLocker, rival func(command string) error) {
	log := filepath.Join(t.TempDir(), "log")
	command := func(letter string) string {
		return fmt.Sprintf("printf '(%s' >>%s; sleep 0.005; printf ')' >>%[2]s", letter, log)
	}
	var all sync.WaitGroup
	errs := make([]error, 26)
	all.Go(func() { errs[0] = rival(command("r")) })
	testwait.Until(t, "the rival's first grant", func() bool { _, err := os.Stat(log); return err == nil })
	for i := 1; i < len(errs); i++ {
		all.Go(func() {
			errs[i] = repeat(grants/(len(errs)-1), func() error {
				defer func() { <-time.After(300 * time.Millisecond) }()
				return l.Run(t.Context(), "job", func(context.Context, *holdfast.Hold) error { return run("sh", "-c", command("h")) })
			})
		})
	}
	all.Wait()
	check(t, errors.Join(errs...))
	text := string(testutil.Must(os.ReadFile(log))(t))
	handovers := strings.Count(text, "r)(h") + strings.Count(text, "h)(r")
	if strings.Count(text, "(h)") != grants || strings.Count(text, "(r)") != grants || handovers < 2 {
		t.Errorf("the holders overlapped, or did not contend: %s", text)
	}
	t.Logf("%d grants, %d changes of side", 2*grants, handovers)
}

func TestExcludesTheReleasedCommand(t *testing.T) {
	addr, program := redistest.Start(t).Addr, testbin.Released(t, testbin.LastRelease(t))
	contend(t, newLocker(t, addr), func(command string) error {
		return repeat(grants, func() error {
			return run(program, "run", "job", "--ttl", "10m", "--engine", "redis://"+addr, "--", "sh", "-c", command)
		})
	})
}

func TestExcludesRedsync(t *testing.T) {
	addr := redistest.Start(t).Addr
	mutex := redsync.New(goredis.NewPool(connect(t, addr))).
		NewMutex("job", redsync.WithExpiry(time.Hour), redsync.WithTries(100_000), redsync.WithRetryDelay(2*time.Millisecond))
	contend(t, newLocker(t, addr, redislock.KeyPrefix("")), func(command string) error {
		return repeat(grants, func() error {
			if err := mutex.Lock(); err != nil {
				return err
			}
			failure := run("sh", "-c", command)
			_, err := mutex.Unlock()
			return errors.Join(failure, err)
		})
	})
}

func TestExcludesRedisPy(t *testing.T) {
	addr, python := redistest.Start(t).Addr, testutil.Must(venv.Python())(t)
	contend(t, newLocker(t, addr, redislock.KeyPrefix("")), func(command string) error {
		return run(python, "testdata/rival.py", "redis://"+addr, strconv.Itoa(grants), command)
	})
}

func TestLockTakesNoMoreCommandsThanInTheRelease(t *testing.T) {
	server := redistest.Start(t)
	pattern := regexp.MustCompile(`total_commands_processed:(\d+)`)
	fewest := func(program string) int {
		least := 1000
		for range 5 { // a slow answer causes further commands
			server.Must("CONFIG RESETSTAT")
			check(t, run(program, "run", "job", "--ttl", "10m", "--engine", "redis://"+server.Addr, "--", "true"))
			least = min(least, testutil.Must(strconv.Atoi(pattern.FindStringSubmatch(server.Must("INFO stats"))[1]))(t))
		}
		return least
	}
	before, now := fewest(testbin.Released(t, testbin.LastRelease(t))), fewest(testbin.Holdfast(t))
	t.Logf("%d commands, and %d in the release", now, before)
	if now > before {
		t.Fail()
	}
}

// It was called a replica, because its INFO has no role.
func TestMiniredis(t *testing.T) {
	server := miniredis.RunT(t)
	a, b := newLocker(t, server.Addr()), newLocker(t, server.Addr())
	h := testutil.Must(a.Acquire(t.Context(), "job"))(t)
	replaced := testutil.Must(a.Acquire(t.Context(), "hash"))(t)
	server.Del("holdfast:lock:hash")
	server.HSet("holdfast:lock:hash", "field", "kept")
	for _, name := range []string{"job", "hash"} {
		if _, err := b.TryAcquire(t.Context(), name); !errors.Is(err, holdfast.ErrBusy) {
			t.Errorf("%s: %v, want a busy lock", name, err)
		}
	}
	got := make(chan error, 1)
	go func() { got <- b.Run(t.Context(), "job", func(context.Context, *holdfast.Hold) error { return nil }) }()
	server.FastForward(time.Minute)
	testwait.Until(t, "a renewal", func() bool { return server.TTL("holdfast:lock:job") == time.Hour })
	check(t, errors.Join(h.Err(), h.Release(t.Context()), replaced.Release(t.Context())))
	testwait.Until(t, "the waiter", func() bool { return len(got) > 0 })
	check(t, <-got)
	if server.HGet("holdfast:lock:hash", "field") != "kept" {
		t.Error("a key of another type was changed")
	}
}
