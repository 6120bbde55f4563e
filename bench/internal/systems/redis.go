package systems

import (
	"context"
	"crypto/rand"
	"errors"
	"os"
	"runtime"
	"strconv"
	"strings"
	"sync/atomic"

	"github.com/redis/go-redis/v9"

	"holdfast/bench/internal/testbed"
	"holdfast/internal/harness/localcluster"
)

// Redis runs one Redis server with appendfsync always, without TLS.
type Redis struct{}

// Command implements [localcluster.Server].
func (Redis) Command(_ *localcluster.Cluster, n *localcluster.Node) ([]string, error) {
	return []string{
		"redis-server", "--bind", "127.0.0.1", "--port", portOf(n.Client), "--dir", n.Dir,
		"--appendonly", "yes", "--appendfsync", "always", "--save", "",
	}, os.Mkdir(n.Dir, 0o700)
}

// Status implements [localcluster.Server].
func (Redis) Status(ctx context.Context, _ *localcluster.Cluster, n *localcluster.Node) (*localcluster.Status, error) {
	text, err := exchange(ctx, nil, n.Client, "PING\r\nQUIT\r\n")
	return &localcluster.Status{Role: localcluster.RoleLeader, Ready: strings.HasPrefix(text, "+PONG")}, err
}

const compareAndDelete = `if redis.call("GET", KEYS[1]) == ARGV[1] then return redis.call("DEL", KEYS[1]) end return 0`

// DialRedis opens one connection that pipelines the commands of all callers.
// Redis has no wait queue, so acquiring a held lock is an error.
func DialRedis(ctx context.Context, c *testbed.Cluster) (Client, error) {
	conn := redis.NewClient(&redis.Options{Addr: c.Nodes[0].Client, PoolSize: 1, MaxRetries: -1, ReadTimeout: testbed.Timeout})
	script, err := conn.ScriptLoad(ctx, compareAndDelete).Result()
	if err != nil {
		return nil, errors.Join(err, conn.Close())
	}
	client := &redisClient{conn: conn, script: script, id: rand.Text()[:12], calls: make(chan redisCall, 1024), closed: make(chan struct{})}
	go client.pipeline()
	return client, nil
}

type redisClient struct {
	conn   *redis.Client
	script string // SHA-1 of compareAndDelete
	id     string
	count  atomic.Uint64 // with id, makes each lock's value unique
	calls  chan redisCall
	closed chan struct{}
}

type redisCall struct {
	cmd  *redis.BoolCmd
	done chan struct{}
}

// pipeline sends all waiting commands in one write, so that they share a sync.
func (c *redisClient) pipeline() {
	ctx, pipe := context.Background(), c.conn.Pipeline()
	var batch []redisCall
	for {
		select {
		case call := <-c.calls:
			batch = append(batch[:0], call)
		case <-c.closed:
			return
		}
		runtime.Gosched() // lets the callers of the previous batch join this one
		for range len(c.calls) {
			batch = append(batch, <-c.calls)
		}
		for _, call := range batch {
			_ = pipe.Process(ctx, call.cmd) // only queues the command
		}
		_, _ = pipe.Exec(ctx) // each command records its own error
		for _, call := range batch {
			call.done <- struct{}{}
		}
	}
}

// NewSession implements [Client].
func (c *redisClient) NewSession(context.Context) (Session, error) {
	return sharedSession(func(ctx context.Context, name string) (Lock, error) {
		l := &redisLock{c, name, c.id + strconv.FormatUint(c.count.Add(1), 36), make(chan struct{}, 1)}
		return l, l.do(ctx, "set", name, l.value, "nx", "px", sessionTTL.Milliseconds())
	}), nil
}

// Close implements [Client].
func (c *redisClient) Close() {
	close(c.closed)
	_ = c.conn.Close()
}

type redisLock struct {
	client      *redisClient
	name, value string
	done        chan struct{}
}

// Release implements [Lock].
func (l *redisLock) Release(ctx context.Context) error {
	return l.do(ctx, "evalsha", l.client.script, 1, l.name, l.value)
}

var errNotOwner = errors.New("the lock has another owner or has expired")

// do runs a command that must report success.
func (l *redisLock) do(ctx context.Context, args ...any) error {
	cmd := redis.NewBoolCmd(ctx, args...)
	select {
	case l.client.calls <- redisCall{cmd, l.done}:
	case <-ctx.Done():
		return ctx.Err()
	}
	select {
	case <-l.done:
	case <-ctx.Done():
		return ctx.Err()
	}
	if ok, err := cmd.Result(); ok || err != nil {
		return err
	}
	return errNotOwner
}
