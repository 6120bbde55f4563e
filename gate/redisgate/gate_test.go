//go:build integration

package redisgate_test

import (
	"context"
	"errors"
	"net"
	"strings"
	"testing"
	"time"

	"holdfast/fence"
	"holdfast/gate/redisgate"
	"holdfast/internal/testkit/redistest"

	"github.com/redis/go-redis/v9"
	"holdfast/internal/testkit/testutil"
)

// What the documentation says of a fail-over: a replica that had not received
// the last raise does not know it, and lets the older token pass, until the
// next holder arms.
func TestFailoverForgetsTheMark(t *testing.T) {
	primary, replica := redistest.Start(t), redistest.Start(t)
	before := connect(t, primary.Addr, 0)
	if err := do(t, open(t, before), 33, redisgate.Command{"SET", "k", "by 33"}); err != nil {
		t.Fatal(err)
	}
	replica.Follow(primary)
	if _, err := replica.Do("REPLICAOF", "127.0.0.1", "1"); err != nil { // it lags: from now on it receives nothing
		t.Fatal(err)
	}
	if err := do(t, open(t, before), 34, redisgate.Command{"SET", "k", "by 34"}); err != nil {
		t.Fatal(err)
	}
	if err := do(t, open(t, before), 33, redisgate.Command{"SET", "k", "late"}); fence.KindOf(err) != fence.KindStale {
		t.Fatalf("before the fail-over the late write got %v; want stale", err)
	}
	primary.Stop()
	replica.Promote()
	after := connect(t, replica.Addr, 0)
	late := open(t, after)
	if err := do(t, late, 33, redisgate.Command{"SET", "k", "late"}); err != nil {
		t.Fatalf("after the fail-over the late write got %v; it is documented to pass", err)
	}
	wantValue(t, after, "k", "late")
	if err := open(t, after).Arm(t.Context(), token(35)); err != nil {
		t.Fatal(err)
	}
	if err := do(t, late, 33, redisgate.Command{"SET", "k", "late again"}); fence.KindOf(err) != fence.KindStale {
		t.Errorf("once the next holder has armed, the late write got %v; want stale", err)
	}
	wantValue(t, after, "k", "late")
}

// A mark that falls while a Do is under way is noticed, even if it was raised
// again: what the function has read may be a zombie's.
func TestForgottenDuringDo(t *testing.T) {
	client := connect(t, redistest.Start(t).Addr, 0)
	g, set := open(t, client), []redisgate.Command{{"SET", "k", "v"}}
	if err := g.Arm(t.Context(), token(4)); err != nil {
		t.Fatal(err)
	}
	old := client.Dump(t.Context(), redisgate.DefaultKey("invoices")).Val()
	fall := func(ctx context.Context) error { // as a fail-over does
		return client.RestoreReplace(ctx, redisgate.DefaultKey("invoices"), 0, old).Err()
	}
	for kind, raise := range map[fence.Kind]func(context.Context) error{
		fence.KindUnarmed: func(context.Context) error { return nil },
		fence.KindRecord:  func(ctx context.Context) error { return open(t, client).Arm(ctx, token(5)) },
	} {
		testutil.Check(t, g.Arm(t.Context(), token(5)))
		err := g.Do(t.Context(), token(5), func(ctx context.Context) ([]redisgate.Command, error) {
			return set, errors.Join(fall(ctx), raise(ctx))
		})
		if !errors.Is(err, redisgate.ErrForgotten) || fence.KindOf(err) != kind || !strings.Contains(err.Error(), "read only after") {
			t.Errorf("Do got %v; want ErrForgotten of the kind %s", err, kind)
		}
		wantValue(t, client, "k", "")
	}
}

// After a failover, the error advised a second Do. That raised the mark again, and overwrote
// what an older holder had written since the first read.
func TestWriteDoesNotRestoreALostMark(t *testing.T) {
	client := connect(t, redistest.Start(t).Addr, 0)
	g := open(t, client)
	testutil.Check(t, g.Arm(t.Context(), token(33)))
	old := client.Dump(t.Context(), redisgate.DefaultKey("invoices")).Val()
	testutil.Check(t, g.Arm(t.Context(), token(34)))
	testutil.Check(t, client.RestoreReplace(t.Context(), redisgate.DefaultKey("invoices"), 0, old).Err())
	testutil.Check(t, write(t, open(t, client), 33, redisgate.Command{"SET", "k", "by 33"}))
	for range 3 {
		if err := write(t, g, 34, redisgate.Command{"SET", "k", "by 34"}); fence.KindOf(err) != fence.KindUnarmed {
			t.Fatalf("Do got %v; want it unarmed", err)
		}
	}
	wantValue(t, client, "k", "by 33")
	testutil.Check(t, g.Arm(t.Context(), token(35)))
	testutil.Check(t, write(t, g, 35, redisgate.Command{"SET", "k", "by 35"}))
}

// counting counts a client's commands.
type counting struct {
	stopping
	commands *int
}

func (c counting) ProcessHook(next redis.ProcessHook) redis.ProcessHook {
	return func(ctx context.Context, cmd redis.Cmder) error {
		*c.commands++
		return next(ctx, cmd)
	}
}

func TestArmedWriteIsOneRoundTrip(t *testing.T) {
	client := connect(t, redistest.Start(t).Addr, 0)
	g := open(t, client)
	testutil.Check(t, do(t, g, 4, incr)) // the gate asks once about each command's keys
	testutil.Check(t, g.Arm(t.Context(), token(5)))
	commands := 0
	client.AddHook(counting{commands: &commands})
	for range 10 {
		testutil.Check(t, write(t, g, 5, incr))
	}
	if commands != 10 {
		t.Errorf("ten writes sent %d commands, want 10", commands)
	}
}

// Whoever deletes the record does not open the gate.
func TestMissingRecord(t *testing.T) {
	client := connect(t, redistest.Start(t).Addr, 0)
	g := open(t, client)
	if err := g.Arm(t.Context(), token(5)); err != nil {
		t.Fatal(err)
	}
	if err := client.FlushAll(t.Context()).Err(); err != nil {
		t.Fatal(err)
	}
	_, showing := g.Show(t.Context())
	for name, err := range map[string]error{
		"a write": do(t, g, 5, redisgate.Command{"SET", "k", "v"}), "the next": do(t, g, 5, redisgate.Command{"SET", "k", "v"}),
		"Arm": g.Arm(t.Context(), token(6)), "Show": showing,
	} {
		if !errors.Is(err, redisgate.ErrForgotten) || !strings.Contains(err.Error(), "reopen the gate") {
			t.Errorf("%s got %v; want ErrForgotten that says what to do", name, err)
		}
	}
	wantValue(t, client, "k", "")
	if err := open(t, client).Arm(t.Context(), token(6)); err != nil {
		t.Errorf("a gate that was opened anew got %v", err)
	}
	if err := do(t, g, 5); fence.KindOf(err) != fence.KindStale {
		t.Errorf("after that the old token got %v; want stale", err)
	}
}

// Servers and clients that cannot fence are refused, saying what to change.
func TestNewRefuses(t *testing.T) {
	primary, replica := redistest.Start(t), redistest.Start(t, "--maxmemory-policy", "allkeys-lru")
	evicting := connect(t, replica.Addr, 0)
	config := redisgate.Config{Lock: "invoices"}
	refused := func(says string, client redis.UniversalClient, c redisgate.Config, want error) {
		t.Helper()
		if _, err := redisgate.New(t.Context(), client, c); !errors.Is(err, want) || !strings.Contains(err.Error(), says) {
			t.Errorf("New got %v; want %v that says %q", err, want, says)
		}
	}
	refused("noeviction", evicting, config, redisgate.ErrCannotFence)
	replica.Follow(primary)
	refused("connect to the primary", evicting, config, redisgate.ErrCannotFence)
	unbounded := redis.NewClient(&redis.Options{Addr: primary.Addr})
	defer unbounded.Close()
	refused("ContextTimeoutEnabled", unbounded, config, fence.ErrMalformed)

	client := connect(t, primary.Addr, 0)
	if err := client.Do(t.Context(), "ACL", "SETUSER", "clerk", "on", "nopass", "~*", "+@all", "-evalsha", "-eval").Err(); err != nil {
		t.Fatal(err)
	}
	clerk := redis.NewClient(&redis.Options{Addr: primary.Addr, Username: "clerk", Password: "any", ContextTimeoutEnabled: true})
	defer clerk.Close()
	refused("permission for EVAL", clerk, config, redisgate.ErrCannotFence)

	refused("hash tag", client, redisgate.Config{Lock: "invoices", Key: "gate"}, fence.ErrMalformed)
	open(t, client)
	refused(`of lock "invoices"`, client, redisgate.Config{Lock: "a", Key: redisgate.DefaultKey("invoices")}, fence.ErrMalformed)
	if err := client.HSet(t.Context(), redisgate.DefaultKey("invoices"), "mark x", "33").Err(); err != nil {
		t.Fatal(err)
	}
	refused(`"mark x"`, client, config, fence.ErrRecord)
}

type unsendable struct{}

func (unsendable) MarshalBinary() ([]byte, error) { return nil, errors.New("not today") }

// Whatever the client can send, the gate takes.
func TestWords(t *testing.T) {
	client := connect(t, redistest.Start(t).Addr, 0)
	g, text, n, now := open(t, client), "a", 5, time.Now()
	for _, word := range []any{nil, "a", &text, []byte("a"), 1, &n, int8(1), uint8(1), int64(1), uint64(1), 1.5, float32(1), true, now, &now, time.Second, net.IP{1, 2, 3, 4}, fence.Unsigned{}} {
		plain := client.Set(t.Context(), "plain", word, 0).Err()
		if err := do(t, g, 5, redisgate.Command{"SET", "k", word}); (err == nil) != (plain == nil) {
			t.Errorf("%T got %v; want what a plain SET gets, %v", word, err, plain)
		}
	}
}

// A server whose memory is full takes no writes, and can fence all the same.
func TestFullMemory(t *testing.T) {
	client := connect(t, redistest.Start(t).Addr, 0)
	g := open(t, client)
	testutil.Check(t, g.Arm(t.Context(), token(5)))
	memory := func(most string) {
		if err := client.ConfigSet(t.Context(), "maxmemory", most).Err(); err != nil {
			t.Fatal(err)
		}
	}
	memory("1")
	_, opening := redisgate.New(t.Context(), client, redisgate.Config{Lock: "invoices"})
	for what, err := range map[string]error{"New": opening, "Do": do(t, g, 5, redisgate.Command{"SET", "k", "v"}), "Arm": g.Arm(t.Context(), token(6))} {
		if !redis.IsOOMError(err) || errors.Is(err, redisgate.ErrCannotFence) || errors.Is(err, redisgate.ErrOutcomeUnknown) {
			t.Errorf("%s got %v; want it to say that the memory is full", what, err)
		}
	}
	memory("0")
	if err := do(t, g, 5, redisgate.Command{"SET", "k", "v"}); err != nil {
		t.Error(err)
	}
}

// Commands that would take the gate's record, or that nobody knows, are refused
// before anything is written; one that fails after another is told as what it is.
func TestCommands(t *testing.T) {
	client := connect(t, redistest.Start(t).Addr, 0)
	g, own := open(t, client), redisgate.DefaultKey("invoices")
	set := redisgate.Command{"SET", "k", "v"}
	for _, bad := range []redisgate.Command{
		{}, {42}, {"flushall"}, {"SELECT", 1}, {"NOSUCHCOMMAND"}, {"DEL", "a", own}, {"DEL", []byte(own)}, {"HSET", own + ":done", "a", "b"},
		{"INCR", 42}, {"ZUNIONSTORE", "a", 2, "b", own}, {"XGROUP", "CREATE", own, "g", "$"}, make(redisgate.Command, redisgate.MaxWords+1),
		{"SET", "k", fence.Kind("a type of one's own")}, {"SET", "k", []string{"a"}}, {"SET", "k", func() {}}, {"SET", "k", unsendable{}},
	} {
		if err := do(t, g, 5, set, bad); !errors.Is(err, redisgate.ErrCommand) {
			t.Errorf("%.5v got %v; want ErrCommand", bad, err)
		}
		wantValue(t, client, "k", "")
	}
	for name, c := range map[string]redisgate.Command{"of another type": {"LPUSH", "k", "x"}, "malformed": {"SET", "k"}} {
		if err := do(t, g, 5, set, c, redisgate.Command{"SET", "k", "after"}); !errors.Is(err, redisgate.ErrPartial) || !strings.Contains(err.Error(), "the first 1;") {
			t.Errorf("a command %s after another got %v; want ErrPartial", name, err)
		}
		wantValue(t, client, "k", "v")
	}
	if err := do(t, g, 5, redisgate.Command{"LPUSH", "k", "x"}, set); err == nil || errors.Is(err, redisgate.ErrPartial) || !strings.Contains(err.Error(), "nothing was written") {
		t.Errorf("a first command that fails got %v; want it told that nothing was written", err)
	}
	many := make(redisgate.Command, redisgate.MaxWords)
	for i := range many {
		many[i] = "x"
	}
	copy(many, redisgate.Command{"RPUSH", "list"})
	if err := do(t, g, 5, many, redisgate.Command{"PUBLISH", "news", "x"}, redisgate.Command{"COPY", "list", "other"}); err != nil {
		t.Errorf("the longest command, one without keys and one with two got %v", err)
	}
	if n := client.LLen(t.Context(), "other").Val(); n != redisgate.MaxWords-2 {
		t.Errorf("the list has %d words, want %d", n, redisgate.MaxWords-2)
	}
}

// Durations were sent as nanoseconds, so an hour became 114,000 years.
func TestDurationsAsExpiries(t *testing.T) {
	client := connect(t, redistest.Start(t).Addr, 0)
	g := open(t, client)
	for _, c := range []redisgate.Command{
		{"SET", "k", 1, "EX", time.Hour}, {"set", "k", 1, "xx", "px", new(time.Hour)}, {"GETEX", "k", "EX", time.Hour},
		{"SETEX", "k", time.Hour, 1}, {"PSETEX", "k", time.Hour, 1}, {"EXPIRE", "k", time.Hour}, {"PEXPIRE", "k", time.Hour},
	} {
		err := do(t, g, 5, redisgate.Command{"SET", "k", 0}, c)
		if ttl := client.TTL(t.Context(), "k").Val(); err != nil || ttl > time.Hour || ttl < 30*time.Minute {
			t.Errorf("%v: the key expires in %v, %v", c, ttl, err)
		}
	}
	if err := do(t, g, 5, redisgate.Command{"EXPIRE", "k", time.Second / 2}); !errors.Is(err, redisgate.ErrCommand) {
		t.Errorf("half a second: got %v", err)
	}
	err := do(t, g, 5, redisgate.Command{"SET", "ex", time.Second})
	if got := client.Get(t.Context(), "ex").Val(); got != "1000000000" {
		t.Errorf("a duration as a value: got %q, %v", got, err)
	}
}
