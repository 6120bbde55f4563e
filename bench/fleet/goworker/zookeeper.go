package main

import (
	"context"
	"crypto/tls"
	"io"
	"log"
	"net"
	"time"

	"github.com/go-zookeeper/zk"
)

func dialZooKeeper(_ context.Context, s settings) (acquire, error) {
	dial := net.DialTimeout
	if s.tls != nil {
		config := s.tls.Clone()
		config.MinVersion = tls.VersionTLS12 // the default of ZooKeeper 3.8
		dial = func(network, address string, _ time.Duration) (net.Conn, error) {
			// The library's timeout of a second is too short for a handshake with a new JVM.
			return tls.DialWithDialer(&net.Dialer{Timeout: s.ttl}, network, address, config)
		}
	}
	conn, events, err := zk.Connect(s.servers, s.ttl, zk.WithDialer(dial), zk.WithLogger(log.New(io.Discard, "", 0)))
	if err != nil {
		return nil, err
	}
	return func(ctx context.Context, name string) (context.Context, error) {
		if err := zk.NewLock(conn, "/"+name, zk.WorldACL(zk.PermAll)).Lock(); err != nil {
			return nil, err
		}
		held, lose := context.WithCancelCause(ctx)
		go func() {
			defer lose(zk.ErrSessionExpired)
			for event := range events {
				if event.State == zk.StateExpired {
					return
				}
			}
		}()
		return held, nil
	}, nil
}
