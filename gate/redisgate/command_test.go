//go:build integration

package redisgate_test

import (
	"context"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"

	"holdfast/gate/redisgate"
	"holdfast/internal/testkit/redistest"
)

// upperCaseNames makes any Redis name its commands as Redis 8 names VADD.
type upperCaseNames struct{ stopping }

func (upperCaseNames) ProcessHook(next redis.ProcessHook) redis.ProcessHook {
	return func(ctx context.Context, cmd redis.Cmder) error {
		err := next(ctx, cmd)
		if reply, ok := cmd.(*redis.CommandsInfoCmd); ok {
			renamed := map[string]*redis.CommandInfo{}
			for name, info := range reply.Val() {
				renamed[strings.ToUpper(name)] = info
			}
			reply.SetVal(renamed)
		}
		return err
	}
}

// The reply to COMMAND INFO was searched for the name in lower case.
func TestCommandWithAnUpperCaseName(t *testing.T) {
	client := connect(t, redistest.Start(t).Addr, 0)
	client.AddHook(upperCaseNames{})
	if err := do(t, open(t, client), 1, redisgate.Command{"Set", "total", 42}); err != nil {
		t.Fatal(err)
	}
	wantValue(t, client, "total", "42")
}
