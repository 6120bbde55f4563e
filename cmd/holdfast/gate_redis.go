package main

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"holdfast/gate/redisgate"
	"holdfast/lab/stage"
)

func openRedisGate(ctx context.Context, p gatePlace) (openGate, func(), error) {
	at, key, _ := strings.Cut(p.at, "#")
	if key == "" {
		key = redisgate.DefaultKey(p.lock)
	}
	if err := stage.CheckRedis(at); err != nil {
		return nil, nil, usagef("--dsn: %w", err)
	}
	client, err := stage.ConnectRedis(ctx, at)
	if err != nil {
		return nil, nil, err
	}
	there, err := client.Exists(ctx, key).Result()
	if err == nil && there == 0 {
		err = fmt.Errorf("%w at key %s", errNoGate, quoted(key))
	}
	if err != nil {
		return nil, nil, errors.Join(err, client.Close())
	}
	g, err := redisgate.New(ctx, client, redisgate.Config{Lock: p.lock, Key: key, Name: "redis", Slots: p.slots, AllowShared: true, Logger: quietly()})
	if err != nil {
		return nil, nil, errors.Join(err, client.Close())
	}
	return g, func() { client.Close() }, nil
}
