package main

import (
	"context"
	"strings"

	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"

	"holdfast"
	"holdfast/engine/cluster"
	"holdfast/engine/etcdlock"
	"holdfast/engine/pglock"
)

// connect opens one of three lock services. Keep only the case that you need.
func connect(ctx context.Context, address string, o holdfast.Options) (_ *holdfast.FencedLocker, disconnect func(), _ error) {
	switch scheme, hosts, _ := strings.Cut(address, "://"); scheme {
	case "postgres", "postgresql":
		locker, err := pglock.Connect(ctx, address, &pglock.Options{Options: o})
		return locker, func() { _ = locker.Close(ctx) }, err
	case "etcd":
		redial := grpc.ConnectParams{Backoff: backoff.DefaultConfig, MinConnectTimeout: timeout}
		redial.Backoff.MaxDelay = redial.Backoff.BaseDelay // instead of two minutes
		client, err := clientv3.New(clientv3.Config{
			Endpoints:   strings.Split(hosts, ","),
			DialOptions: []grpc.DialOption{grpc.WithConnectParams(redial)},
		})
		if err != nil {
			return nil, nil, err
		}
		locker, err := etcdlock.New(client, "holdfast/", &o)
		return locker, func() {
			_ = locker.Close(ctx)
			_ = client.Close()
		}, err
	}
	client, err := cluster.Dial(ctx, address, &cluster.Options{Label: o.Label, TTL: o.TTL, Logger: o.Logger})
	if err != nil {
		return nil, nil, err
	}
	return client.Locker(), func() { _ = client.Close(ctx) }, nil
}
