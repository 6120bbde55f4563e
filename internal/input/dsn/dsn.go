// Package dsn reads the MySQL, MariaDB and Redis addresses that the --dsn flag accepts.
package dsn

import (
	"context"
	"errors"
	"strings"

	"github.com/redis/go-redis/v9"
)

// IsRedis reports whether dsn is a Redis URL.
func IsRedis(dsn string) bool {
	return strings.HasPrefix(dsn, "redis://") || strings.HasPrefix(dsn, "rediss://")
}

// CheckRedis returns an error unless dsn is a valid Redis URL.
func CheckRedis(dsn string) error {
	if !IsRedis(dsn) {
		return errors.New("want redis://user:password@host:6379/0, or rediss:// for TLS")
	}
	_, err := redis.ParseURL(dsn)
	return err
}

// ConnectRedis returns a client of the server at dsn, or of the cluster that it
// belongs to.
func ConnectRedis(ctx context.Context, dsn string) (redis.UniversalClient, error) {
	options, err := redis.ParseURL(dsn)
	if err != nil {
		return nil, err
	}
	options.ContextTimeoutEnabled = true
	client := redis.NewClient(options)
	info, err := client.Info(ctx, "cluster").Result()
	if err != nil {
		return nil, errors.Join(err, client.Close())
	}
	if !strings.Contains(info, "cluster_enabled:1") {
		return client, nil
	}
	if err := client.Close(); err != nil {
		return nil, err
	}
	of, err := redis.ParseClusterURL(dsn)
	if err != nil {
		return nil, err
	}
	of.ContextTimeoutEnabled = true
	return redis.NewClusterClient(of), nil
}
