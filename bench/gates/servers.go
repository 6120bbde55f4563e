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

// startRedis starts a server on a Unix socket.
func startRedis(ctx context.Context, env *environment) (*redis.Client, error) {
	socket := filepath.Join(env.dir, "redis")
	server := &proc.Program{Args: []string{"redis-server", "--port", "0", "--unixsocket", socket, "--dir", env.dir, "--save", ""}}
	if err := server.Start(); err != nil {
		return nil, err
	}
	env.cleanup(server.Kill)
	client := redis.NewClient(&redis.Options{Network: "unix", Addr: socket, ContextTimeoutEnabled: true})
	env.cleanup(func() { client.Close() })
	err := server.Await("a response", func() bool { return ctx.Err() != nil || client.Ping(ctx).Err() == nil })
	return client, cmp.Or(err, ctx.Err())
}

func openRedis(ctx context.Context, env *environment) (pair, error) {
	client, err := startRedis(ctx, env)
	if err != nil {
		return pair{}, err
	}
	g, err := redisgate.New(ctx, client, redisgate.Config{Lock: lock, Logger: quiet})
	if err != nil {
		return pair{}, err
	}
	return pair{
		gate:  g,
		plain: func(ctx context.Context) error { return client.HIncrBy(ctx, "{invoices}:plain", "7", 120).Err() },
		guarded: func(ctx context.Context) error {
			return g.Do(ctx, held, func(context.Context) ([]redisgate.Command, error) {
				return []redisgate.Command{{"HINCRBY", "{invoices}:guarded", "7", 120}}, nil
			})
		},
	}, nil
}

// openGRPC measures the smallest call that grpc-go has a service for.
func openGRPC(ctx context.Context, env *environment) (p pair, err error) {
	d, err := door.New(ctx, door.Config{Lock: lock, Marks: door.MemoryMarks(), Logger: quiet})
	if err != nil {
		return pair{}, err
	}
	call := func(options ...grpc.ServerOption) (func(context.Context) error, error) {
		listener, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			return nil, err
		}
		server := grpc.NewServer(options...)
		grpc_health_v1.RegisterHealthServer(server, health.NewServer())
		env.cleanup(server.Stop)
		go func() { _ = server.Serve(listener) }() // calls fail if it does
		conn, err := grpc.NewClient(listener.Addr().String(), grpc.WithTransportCredentials(insecure.NewCredentials()))
		if err != nil {
			return nil, err
		}
		env.cleanup(func() { conn.Close() })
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
		return pair{}, fmt.Errorf("serving: %w", err)
	}
	p.gate = d
	return p, nil
}
