// Package dsn reads the MariaDB and Redis addresses that the --dsn flag accepts.
package dsn

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"strings"

	"github.com/go-sql-driver/mysql"
	"github.com/redis/go-redis/v9"
)

// ParseMariaDB understands mysql://user:password@host:port/database, with
// ?tls=true (or skip-verify) after it for TLS, or ?socket=/path for a socket.
func ParseMariaDB(dsn string) (*mysql.Config, error) {
	u, err := url.Parse(dsn)
	if err != nil {
		return nil, fmt.Errorf("want mysql://user:password@host:port/database: %w", errors.Unwrap(err))
	}
	if u.Scheme != "mysql" || u.User.Username() == "" {
		return nil, errors.New("want mysql://user:password@host:port/database")
	}
	c := mysql.NewConfig()
	c.User, c.Net, c.Addr, c.DBName = u.User.Username(), "tcp", u.Host, strings.TrimPrefix(u.Path, "/")
	c.Passwd, _ = u.User.Password()
	for name, values := range u.Query() {
		switch name {
		case "tls":
			c.TLSConfig = values[0]
		case "socket":
			c.Net, c.Addr = "unix", values[0]
		default:
			return nil, fmt.Errorf("mysql://…?%s: want only tls (true or skip-verify) and socket (a path)", name)
		}
	}
	// The driver's own check, and its default port.
	whole, err := mysql.ParseDSN(c.FormatDSN())
	if err != nil {
		return nil, err
	}
	whole.Logger = &mysql.NopLogger{} // its errors say the same
	return whole, nil
}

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
