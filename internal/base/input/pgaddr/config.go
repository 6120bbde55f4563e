package pgaddr

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"holdfast/internal/base/input"
	"holdfast/internal/base/lazyregexp"
)

// sessionParameter matches the settings of the server and of pgx that can matter to our own
// statements. The server would refuse the parameters of other drivers, such as Prisma's schema.
var sessionParameter = lazyregexp.New(`^(\w+\.[\w.]+|role|search_path|application_name|synchronous_commit|(client|default|log|session|tcp_keepalives)_\w+|` +
	`(statement|lock|transaction|idle_\w*session)_timeout|(statement|description)_cache_capacity|(min|max)_protocol_version|krb\w+)$`)

// Config returns the driver's settings for an address. Its errors contain no password.
func Config(text string) (*pgx.ConnConfig, error) {
	a, err := Parse(text)
	if err != nil {
		return nil, err
	}
	for _, p := range a.parameters {
		if sessionParameter().MatchString(p.key) {
			a.Settings[p.key] = p.value
		}
	}
	a.unquoteVariables()
	if a.sslTrue && (a.Scheme == "postgres" || a.Scheme == "postgresql") {
		a.Settings["sslmode"] = "require" // libpq's meaning, which --dsn and --engine have always had
	}
	config, err := parseWithTLS(a.Settings)
	if invalid, ok := errors.AsType[*pgconn.ParseConfigError](err); ok {
		invalid.ConnString = "" // pgconn does not promise to hide every password in it
		return nil, errors.New(strings.TrimPrefix(invalid.Error(), "cannot parse ``: "))
	}
	if err != nil {
		return nil, err
	}
	replaceVerification(config.TLSConfig, config.Host)
	for _, f := range config.Fallbacks {
		replaceVerification(f.TLSConfig, f.Host)
	}
	return config, applySocketOptions(&config.Config)
}

// keywordVariables has the variables that the driver reads for the parts of an address.
var keywordVariables = map[string]string{
	"host": "PGHOST", "port": "PGPORT", "dbname": "PGDATABASE", "user": "PGUSER", "sslmode": "PGSSLMODE",
}

// unquoteVariables fills gaps from the variables in which an env file has left quotes. Those of a
// password may be part of it. A service file outranks the variables, so it leaves no known gaps.
func (a *Address) unquoteVariables() {
	if a.usesService() {
		return
	}
	for key, name := range keywordVariables {
		if value := os.Getenv(name); a.Settings[key] == "" && input.IsQuoted(value) {
			a.Settings[key] = input.Clean(value)
		}
	}
}

// applySocketOptions implements libpq's TCP parameters, which the driver would send to the server.
func applySocketOptions(config *pgconn.Config) error {
	given := map[string]int{}
	for _, name := range socketKeywords {
		if text, ok := config.RuntimeParams[name]; ok {
			n, err := strconv.Atoi(text)
			if err != nil {
				return fmt.Errorf("%s must be a whole number", name)
			}
			given[name] = max(n, 0)
			delete(config.RuntimeParams, name)
		}
	}
	if len(given) == 0 {
		return nil
	}
	enabled, stated := given["keepalives"]
	keepalive := net.KeepAliveConfig{
		Enable: enabled != 0 || !stated, Count: given["keepalives_count"],
		Idle: time.Duration(given["keepalives_idle"]) * time.Second, Interval: time.Duration(given["keepalives_interval"]) * time.Second,
	}
	config.AfterNetConnect = func(_ context.Context, _ *pgconn.Config, conn net.Conn) (net.Conn, error) {
		tcp, ok := Transport(conn).(*net.TCPConn)
		if !ok {
			return conn, nil
		}
		return conn, errors.Join(tcp.SetKeepAliveConfig(keepalive), setUserTimeout(tcp, given["tcp_user_timeout"]))
	}
	return nil
}

// Transport returns the connection below TLS.
func Transport(conn net.Conn) net.Conn {
	if secure, ok := conn.(*tls.Conn); ok {
		return secure.NetConn()
	}
	return conn
}
