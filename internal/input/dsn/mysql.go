package dsn

import (
	"errors"
	"fmt"
	"net/url"
	"strings"

	"github.com/go-sql-driver/mysql"

	"holdfast/internal/lazyregexp"
)

// SQLAlchemy puts the driver into the scheme, as in mysql+pymysql.
var mysqlScheme = lazyregexp.New(`(?i)^(mysql2?|mariadb)(\+\w+)?:`)

// tlsBySSLMode translates MySQL's modes.
var tlsBySSLMode = map[string]string{"DISABLED": "false", "PREFERRED": "preferred", "REQUIRED": "skip-verify", "VERIFY_CA": verifyCA, "VERIFY_IDENTITY": "true"}

// IsMySQL reports whether dsn is a URL of MySQL or MariaDB.
func IsMySQL(dsn string) bool { return mysqlScheme().MatchString(dsn) }

// ParseMariaDB parses mysql://user:password@host:port/database, with ?tls=true (or skip-verify)
// for TLS, or ?socket=/path. It also accepts the usual options of applications' drivers.
func ParseMariaDB(dsn string) (*mysql.Config, error) {
	u, err := url.Parse(dsn)
	if err != nil {
		return nil, fmt.Errorf("want mysql://user:password@host:port/database: %w", errors.Unwrap(err))
	}
	if !IsMySQL(dsn) || u.User.Username() == "" {
		return nil, errors.New("want mysql://user:password@host:port/database")
	}
	c := mysql.NewConfig()
	c.User, c.Net, c.Addr, c.DBName = u.User.Username(), "tcp", u.Host, strings.TrimPrefix(u.Path, "/")
	c.Passwd, _ = u.User.Password()
	var caFile string
	for name, values := range u.Query() {
		if err := setOption(c, &caFile, name, values[0]); err != nil {
			return nil, fmt.Errorf("mysql://…?%s: %w", name, err)
		}
	}
	if err := trustAuthority(c, caFile); err != nil {
		return nil, fmt.Errorf("mysql://…?ssl-ca: %w", err)
	}
	// This adds the driver's own checks and its default port.
	parsed, err := mysql.ParseDSN(c.FormatDSN())
	if err != nil {
		return nil, err
	}
	parsed.Logger = &mysql.NopLogger{} // its errors say the same
	return parsed, nil
}

// setOption refuses an unknown option, because it may be another driver's demand for TLS.
func setOption(c *mysql.Config, caFile *string, name, value string) error {
	switch strings.NewReplacer("-", "", "_", "").Replace(strings.ToLower(name)) {
	case "tls":
		return setTLS(c, value)
	case "sslmode":
		tls, ok := tlsBySSLMode[strings.ToUpper(value)]
		if !ok {
			return errors.New("want DISABLED, PREFERRED, REQUIRED, VERIFY_CA or VERIFY_IDENTITY")
		}
		return setTLS(c, tls)
	case "sslca":
		if value == "" {
			return errors.New("want the path of a PEM file")
		}
		*caFile = value
	case "socket", "socketpath", "unixsocket":
		c.Net, c.Addr = "unix", value
	case "allowpublickeyretrieval", "characterencoding", "charset", "collation", "connectionlimit", "connecttimeout",
		"encoding", "parsetime", "pool", "pooltimeout", "reconnect", "servertimezone", "timezone", "useunicode":
		// These concern only the application's own connections.
	default:
		return errors.New("remove this option: want only tls (true or skip-verify), ssl-mode, ssl-ca and socket (a path)")
	}
	return nil
}

func setTLS(c *mysql.Config, value string) error {
	if c.TLSConfig != "" && c.TLSConfig != value {
		return errors.New("another option sets TLS differently")
	}
	c.TLSConfig = value
	return nil
}
