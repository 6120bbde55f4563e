package gateopen

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"holdfast/cmd/internal/cli/exit"
	"holdfast/cmd/internal/cli/output"
	"holdfast/gate/redisgate"
	"holdfast/internal/input/dsn"
)

func openRedis(ctx context.Context, p Config) (Gate, func(), error) {
	at, key, _ := strings.Cut(p.Place, "#")
	if key == "" {
		key = redisgate.DefaultKey(p.Lock)
	}
	if err := dsn.CheckRedis(at); err != nil {
		return nil, nil, exit.Usagef("--dsn: %w", err)
	}
	client, err := dsn.ConnectRedis(ctx, at)
	if err != nil {
		return nil, nil, err
	}
	there, err := client.HLen(ctx, key).Result() // EXISTS is not among the gate's rights
	if err == nil && there == 0 && !p.Create {
		err = fmt.Errorf("%w at key %s", errNoGate, output.Quote(key))
	}
	if err != nil {
		return nil, nil, errors.Join(err, client.Close())
	}
	g, err := redisgate.New(ctx, client, redisgate.Config{Lock: p.Lock, Key: key, Name: "redis", Slots: p.Slots, AllowShared: true, Logger: DiscardLogger()})
	if err != nil {
		return nil, nil, errors.Join(err, client.Close())
	}
	return g, func() { client.Close() }, nil
}
