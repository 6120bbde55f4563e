package majority

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"
)

// lateness is how long a request whose answer was lost may still arrive.
const lateness = time.Minute

// takeScript sets the key KEYS[1] to ARGV[1], for ARGV[2] ms, if it is free or
// has this value already, and says whose it is and for how long. For 0 ms it only
// looks. KEYS[2] is the mark of a request that is over.
//
// It tests for the mark with a write, so that a replica refuses the script and does
// not answer from stale data. It grants no lock that the user could not renew or
// release, where the server can tell (Redis 7).
const takeScript = `
if redis.acl_check_cmd then
  for _, c in ipairs{{'get', KEYS[1]}, {'set', KEYS[1], ''}, {'del', KEYS[1]}, {'pexpire', KEYS[1], '1'}, {'publish', KEYS[1], ''}, {'pubsub', 'numsub'}} do
    if not redis.acl_check_cmd(unpack(c)) then return redis.error_reply('NOPERM this user may not run ' .. c[1] .. ' for ' .. KEYS[1]) end
  end
end
if redis.call('PEXPIRE', KEYS[2], ARGV[3]) == 1 then return {'', 0} end
local value = redis.call('GET', KEYS[1])
if value and value ~= ARGV[1] then return {value, redis.call('PTTL', KEYS[1])} end
if ARGV[2] == '0' then return {value or '', 0} end
redis.call('SET', KEYS[1], ARGV[1], 'PX', ARGV[2])
return {ARGV[1], ARGV[2] + 0}`

// extendScript renews those of KEYS that still have their value, ARGV[i+1], for
// ARGV[1] ms. It says of each key: -1 if it has another value, 0 if it is gone, 1
// if it was renewed, 2 if somebody waits for it, too.
const extendScript = `
local said = {}
for i, key in ipairs(KEYS) do
  local value = redis.call('GET', key)
  if value == ARGV[i + 1] then said[i] = redis.call('PEXPIRE', key, ARGV[1]) else said[i] = value and -1 or 0 end
end
for i, key in ipairs(KEYS) do
  if said[i] == 1 and redis.call('PUBSUB', 'NUMSUB', key)[2] > 0 then said[i] = 2 end
end
return said`

// freeScript deletes the keys whose value begins as it should, and tells those who
// wait which value that was. KEYS are pairs of a key and its mark; ARGV are pairs of
// that beginning and of how many ms the mark is wanted for, or 0. A key that is
// gone is deleted too, so that a replica which never had it reports no success.
//
// A server whose memory is full refuses SET only as a script's first write, so DEL precedes it.
const freeScript = `
for i = 1, #KEYS, 2 do
  if ARGV[i + 1] ~= '0' then
    redis.call('DEL', KEYS[i + 1])
    redis.call('SET', KEYS[i + 1], '', 'PX', ARGV[i + 1])
  end
  local value = redis.call('GET', KEYS[i])
  if value and string.sub(value, 1, #ARGV[i]) == ARGV[i] then
    redis.call('DEL', KEYS[i])
    redis.call('PUBLISH', KEYS[i], value)
  elseif not value then
    redis.call('DEL', KEYS[i])
  end
end
return 0`

// A node is one Redis server.
type node struct {
	ctx       context.Context // ends with the driver
	given     *redis.Client   // the caller's
	addr      string
	route     atomic.Pointer[route]
	searching atomic.Bool

	bell     *bell
	replicas int         // how many must confirm that a key was set
	silent   atomic.Bool // it did not answer in time, and has not since
	// confirming holds one for each connection that waits for replicas. Half of the
	// pool's are left to keepalives and the others.
	confirming chan struct{}
}

// A single is a command that the client does not repeat by itself: the session
// must know whether an answer was lost.
type single struct{ *redis.Cmd }

// NoRetry is asked by the client.
func (single) NoRetry() bool { return true }

// A line is a client, or one of its connections.
type line interface {
	Process(ctx context.Context, cmd redis.Cmder) error
}

// eval runs a script by its text, so that a server that was restarted knows it.
func (n *node) eval(ctx context.Context, on line, script string, keys []string, args ...any) ([]any, error) {
	words := append(make([]any, 0, 3+len(keys)+len(args)), "eval", script, len(keys))
	for _, key := range keys {
		words = append(words, key)
	}
	cmd := redis.NewCmd(ctx, append(words, args...)...)
	n.process(ctx, on, cmd)
	if _, isNumber := cmd.Val().(int64); isNumber {
		return nil, cmd.Err()
	}
	return cmd.Slice()
}

// An owner is what a server said about a lock's key.
type owner struct {
	value string // "" if it is free, or the request that asked is over
	life  time.Duration
	most  bool // it is whose the key is on most servers
}

// unless is o, or nobody if it has that value.
func (o owner) unless(value string) owner {
	if o.value == value {
		return owner{}
	}
	return o
}

var errReplicas = errors.New("not enough replicas confirmed the lock in time")

// take tries to take the key, and if it gets it, has the replicas that are asked for
// confirm that. They do so for what one connection has written.
func (n *node) take(ctx context.Context, key, mark, value string, ttl time.Duration) (owner, error) {
	on := line(n.client())
	var conn *redis.Conn
	if n.replicas > 0 {
		select {
		case n.confirming <- struct{}{}:
			defer func() { <-n.confirming }()
		case <-ctx.Done():
			return owner{}, ctx.Err()
		}
		conn = n.client().Conn()
		defer conn.Close()
		on = conn
	}
	said, err := n.eval(ctx, on, takeScript, []string{key, mark}, value, millis(ttl), millis(lateness))
	if err != nil {
		return owner{}, err
	}
	is, _ := said[0].(string)
	life, _ := said[1].(int64)
	if n.replicas > 0 && is == value {
		have, err := conn.Wait(ctx, n.replicas, bound(ttl)/2).Result()
		if err != nil { // and yet the key is set
			return owner{}, fmt.Errorf("%w: %w", errReplicas, err)
		}
		if int(have) < n.replicas {
			return owner{}, fmt.Errorf("%w: %d of %d", errReplicas, have, n.replicas)
		}
	}
	return owner{value: is, life: time.Duration(life) * time.Millisecond}, nil
}

func (n *node) extend(ctx context.Context, keys []string, values []any, ttl time.Duration) ([]any, error) {
	if len(keys) == 0 {
		ping := redis.NewCmd(ctx, "ping")
		n.process(ctx, n.client(), ping)
		return nil, ping.Err()
	}
	return n.eval(ctx, n.client(), extendScript, keys, append([]any{millis(ttl)}, values...)...)
}

// millis is a life as Redis takes it, never too short.
func millis(d time.Duration) int64 { return int64((d + time.Millisecond - 1) / time.Millisecond) }

func number(n uint64) string { return strconv.FormatUint(n, 10) }
