package main

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"path/filepath"

	"github.com/redis/go-redis/v9"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/health"
	"google.golang.org/grpc/health/grpc_health_v1"

	"holdfast/gate/door"
	"holdfast/gate/grpcgate"
	"holdfast/gate/redisgate"
	"holdfast/internal/harness/proc"
)

// startRedis starts a server on a socket in dir. The caller calls stop.
func startRedis(ctx context.Context, dir string) (client *redis.Client, stop func(), err error) {
	socket := filepath.Join(dir, "redis")
	server := &proc.Program{Args: []string{"redis-server", "--port", "0", "--unixsocket", socket, "--dir", dir, "--save", ""}}
	if err := server.Start(); err != nil {
		return nil, nil, err
	}
	client = redis.NewClient(&redis.Options{Network: "unix", Addr: socket, ContextTimeoutEnabled: true})
	stop = func() {
		client.Close()
		server.Kill()
	}
	err = server.Await("a response", func() bool { return ctx.Err() != nil || client.Ping(ctx).Err() == nil })
	if err = cmp.Or(err, ctx.Err()); err != nil {
		stop()
		return nil, nil, err
	}
	return client, stop, nil
}

func openRedis(ctx context.Context, dir string) (pair, error) {
	client, stop, err := startRedis(ctx, dir)
	if err != nil {
		return pair{}, err
	}
	g, err := redisgate.New(ctx, client, redisgate.Config{Lock: lock, Logger: quiet})
	if err != nil {
		stop()
		return pair{}, err
	}
	return pair{
		plain: func(ctx context.Context) error { return client.HIncrBy(ctx, "{invoices}:plain", "7", 120).Err() },
		guarded: func(ctx context.Context) error {
			return g.Do(ctx, held, func(context.Context) ([]redisgate.Command, error) {
				return []redisgate.Command{{"HINCRBY", "{invoices}:guarded", "7", 120}}, nil
			})
		},
		close: stop,
	}, nil
}

// openGRPC measures the smallest call that grpc-go has a service for.
func openGRPC(ctx context.Context, _ string) (p pair, err error) {
	d, err := door.New(ctx, door.Config{Lock: lock, Marks: door.MemoryMarks(), Logger: quiet})
	if err != nil {
		return pair{}, err
	}
	var closes []func()
	p.close = func() {
		for _, c := range closes {
			c()
		}
	}
	call := func(options ...grpc.ServerOption) (func(context.Context) error, error) {
		listener, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			return nil, err
		}
		server := grpc.NewServer(options...)
		grpc_health_v1.RegisterHealthServer(server, health.NewServer())
		closes = append(closes, server.Stop)
		go func() { _ = server.Serve(listener) }() // calls fail if it does
		conn, err := grpc.NewClient(listener.Addr().String(), grpc.WithTransportCredentials(insecure.NewCredentials()))
		if err != nil {
			return nil, err
		}
		closes = append(closes, func() { conn.Close() })
		remote, err := grpcgate.NewRemote(grpcgate.RemoteConfig{Conn: conn, Lock: lock, Logger: quiet})
		if err != nil {
			return nil, err
		}
		client := grpc_health_v1.NewHealthClient(conn)
		return func(ctx context.Context) error {
			ctx, err := remote.Carry(ctx, held) // both carry it: only the gate differs
			if err != nil {
				return err
			}
			_, err = client.Check(ctx, &grpc_health_v1.HealthCheckRequest{})
			return err
		}, nil
	}
	if p.plain, err = call(); err == nil {
		p.guarded, err = call(grpc.UnaryInterceptor(grpcgate.Unary(func(string) *door.Door { return d })))
	}
	if err != nil {
		p.close()
		return pair{}, fmt.Errorf("serving: %w", err)
	}
	return p, nil
}
