// Package dsn reads the addresses of MySQL and MariaDB.
package dsn

import (
	"cmp"
	"errors"
	"fmt"
	"net/url"
	"os"
	"slices"
	"strings"

	"github.com/go-sql-driver/mysql"

	"holdfast/internal/base/input"
	"holdfast/internal/base/lazyregexp"
)

var (
	// Both forms have three groups: what precedes the server's address, the address, and the rest.
	// SQLAlchemy puts the driver into the scheme, as in mysql+pymysql.
	mysqlURL = lazyregexp.New(`(?is)^((?:jdbc:|r2dbc:)?(?:mysql(?:2|gis|-connector)?|pdo-mysql|mariadb|trilogy)(?:\+\w+)?:(?://)?(?:[^/?#]*@)?)([^/?#]*)(.*)$`)
	// As in Go's driver, the password reaches to the last server, whatever it contains.
	// golang-migrate puts mysql:// before this form.
	mysqlGoForm = lazyregexp.New(`(?s)^((?:mysql://)?[^\s:=/]+(?::.*)?@)((?:tcp[46]?|unix)?\([^)]*\)|)(/.*)$`)
	// Such a URL is not in Go's form, even if its password contains what looks like a server.
	otherMySQLURL = lazyregexp.New(`(?i)^((jdbc|r2dbc):\w+|(mariadb|trilogy|pdo-mysql|mysql[\w+-])[\w+-]*)://`)
	// Without a server, a URL is in Go's form only if it is MySQL's, and its login has no slash.
	anyURL         = lazyregexp.New(`^[\w+.:-]+://`)
	urlWithoutHost = lazyregexp.New(`^mysql://[^/]*@/[^@]*$`)

	// An unknown option with one of these words may be a driver's demand for TLS, or name another server.
	transportOption = lazyregexp.New(`ssl|tls|cert|sock(et$|s)|factory|pipe(path)?$|^(host|port|protocol)$`)
	// JDBC and mysql2 ask for TLS in these ways.
	onlyEncrypts = lazyregexp.New(`(?i)(use|require)ssl=true|"rejectUnauthorized": ?false`)
	// The drivers of these schemes do not use MariaDB's C library.
	ownDriver = lazyregexp.New(`(?i)^(jdbc|r2dbc|trilogy|mysql-connector|\w+\+(pymysql|aiomysql|asyncmy|mysqlconnector)):`)
	// The plugin's name, or its class in Connector/J.
	clearPassword = lazyregexp.New(`(?i)mysql_?clear_?password`)
)

// tlsBySSLMode translates the modes of MySQL's clients, and those of MariaDB's JDBC driver and of Prisma.
var tlsBySSLMode = map[string]string{
	"DISABLED": "false", "PREFERRED": "preferred", "REQUIRED": "skip-verify", "VERIFY_CA": verifyCA, "VERIFY_IDENTITY": "true",
	"DISABLE": "false", "TRUST": "skip-verify", "VERIFY-CA": verifyCA, "VERIFY-FULL": "true", "ACCEPT_INVALID_CERTS": "skip-verify", "STRICT": "true",
	"PREFER": "preferred", "REQUIRE": "skip-verify",
}

// IsMySQL reports whether dsn is an address of MySQL or MariaDB.
func IsMySQL(dsn string) bool { return mysqlURL().MatchString(dsn) || splitGoForm(dsn) != nil }

// splitGoForm returns the login with its @, the server and the rest, or nil if dsn has another form.
func splitGoForm(dsn string) []string {
	m := mysqlGoForm().FindStringSubmatch(dsn)
	if m == nil || otherMySQLURL().MatchString(dsn) {
		return nil
	}
	// The driver reads the last slash as the start of the database's name.
	path, _, _ := strings.Cut(m[3], "?")
	isURL := anyURL().MatchString(dsn) && !urlWithoutHost().MatchString(dsn)
	if strings.Count(path, "/") > 1 || (isURL && m[2] == "") {
		return nil
	}
	return m[1:]
}

// MayUseConnectorC reports whether the program that reads a MySQL address may use MariaDB Connector/C.
func MayUseConnectorC(dsn string) bool {
	return !ownDriver().MatchString(dsn) && splitGoForm(dsn) == nil
}

// MySQLAt returns a valid address with another host and port.
func MySQLAt(dsn, hostPort string) string {
	if parts := splitGoForm(dsn); parts != nil {
		return parts[0] + "tcp(" + hostPort + ")" + parts[2]
	}
	return mysqlURL().ReplaceAllString(dsn, "${1}"+hostPort+"${3}")
}

// errMalformed quotes nothing, because any part of a malformed address may be a password.
var errMalformed = errors.New("want mysql://user:password@host:port/database with one host, and percent-encode characters such as / ? # % in the password")

// asURL converts the forms of Go's driver and of JDBC.
func asURL(dsn string) (*url.URL, error) {
	parts := splitGoForm(dsn)
	if parts == nil {
		u, err := url.Parse(strings.TrimPrefix(strings.TrimPrefix(dsn, "jdbc:"), "r2dbc:"))
		if err != nil || hasCutPassword(dsn, u) {
			return nil, errMalformed
		}
		return u, nil
	}
	login, isEncoded := strings.CutPrefix(strings.TrimSuffix(parts[0], "@"), "mysql://")
	user, password, _ := strings.Cut(login, ":")
	if isEncoded {
		var errs [2]error
		user, errs[0] = url.PathUnescape(user)
		password, errs[1] = url.PathUnescape(password)
		if errors.Join(errs[:]...) != nil {
			return nil, errMalformed
		}
	}
	start := "mysql://" + url.UserPassword(user, password).String() + "@"
	network, address, _ := strings.Cut(strings.TrimSuffix(parts[1], ")"), "(")
	if path, query, _ := strings.Cut(parts[2], "?"); network == "unix" {
		return url.Parse(start + path + "?socket=" + url.QueryEscape(address) + "&" + query)
	}
	return url.Parse(start + address + parts[2])
}

// hasCutPassword reports whether an unencoded / ? or # has ended the login of a URL too early,
// so that a part of the password would be taken for the host. An option's value may contain @.
func hasCutPassword(dsn string, u *url.URL) bool {
	rest := mysqlURL().ReplaceAllString(dsn, "${3}")
	path, _, _ := strings.Cut(rest, "?")
	firstOption, _, _ := strings.Cut(u.RawQuery, "=")
	return strings.Contains(path+firstOption+u.Fragment, "@")
}

// ParseMariaDB parses mysql://user:password@host:port/database, with ?tls=true (or skip-verify)
// for TLS, or ?socket=/path. It also accepts the forms and options of applications' drivers.
// If the address has no user, as is usual for JDBC, MYSQL_USER and MYSQL_PWD supply the login.
func ParseMariaDB(dsn string) (*mysql.Config, error) {
	u, err := asURL(dsn)
	if err != nil || !IsMySQL(dsn) || u.Opaque != "" || strings.Contains(u.Host, ",") {
		return nil, errMalformed
	}
	c := mysql.NewConfig()
	c.User, c.Net, c.Addr, c.DBName = cmp.Or(u.User.Username(), u.Query().Get("user")), "tcp", u.Host, strings.TrimPrefix(u.Path, "/")
	c.Passwd, _ = u.User.Password()
	if c.Passwd = cmp.Or(c.Passwd, u.Query().Get("password")); c.User == "" {
		c.User, c.Passwd = os.Getenv("MYSQL_USER"), os.Getenv("MYSQL_PWD")
		if input.IsQuoted(c.User) {
			return nil, fmt.Errorf("MYSQL_USER: %w", input.ErrQuotes)
		}
	}
	if c.User == "" {
		return nil, errors.New("want mysql://user:password@host:port/database, or the login in MYSQL_USER and MYSQL_PWD")
	}
	c.AllowCleartextPasswords = isOn(os.Getenv("LIBMYSQL_ENABLE_CLEARTEXT_PLUGIN"))
	var caFile string
	for name, values := range u.Query() {
		if err := setOption(c, &caFile, name, values[0]); err != nil {
			return nil, fmt.Errorf("mysql://…?%s: %w", name, err)
		}
	}
	if query, _ := url.QueryUnescape(u.RawQuery); c.TLSConfig == "" && caFile == "" && onlyEncrypts().MatchString(query) {
		c.TLSConfig = "skip-verify"
	}
	if err := trustAuthority(c, caFile); err != nil {
		return nil, fmt.Errorf("mysql://…?ssl-ca: %w", err)
	}
	if c.AllowCleartextPasswords {
		c.TLSConfig = cmp.Or(c.TLSConfig, "preferred") // as in the mysql client
	}
	return withDriverDefaults(c)
}

// withDriverDefaults adds the driver's own checks and its default port. The login and a socket's
// path do not go through the driver's text, which cannot escape them.
func withDriverDefaults(c *mysql.Config) (*mysql.Config, error) {
	bare := c.Clone()
	bare.User = ""
	bare.Passwd = ""
	if c.Net == "unix" {
		bare.Addr = ""
	}
	parsed, err := mysql.ParseDSN(bare.FormatDSN())
	if err != nil {
		return nil, err
	}
	parsed.User = c.User
	parsed.Passwd = c.Passwd
	if c.Net == "unix" {
		parsed.Addr = cmp.Or(c.Addr, parsed.Addr)
	}
	parsed.Logger = &mysql.NopLogger{} // its errors say the same
	return parsed, nil
}

// setOption ignores the options that concern only the application's own connections.
func setOption(c *mysql.Config, caFile *string, name, value string) error {
	switch name = strings.NewReplacer("-", "", "_", "").Replace(strings.ToLower(name)); name {
	case "allowcleartextpasswords", "enablecleartextplugin":
		c.AllowCleartextPasswords = isOn(value)
	case "authplugin", "defaultauth", "defaultauthenticationplugin", "authenticationplugins":
		c.AllowCleartextPasswords = c.AllowCleartextPasswords || clearPassword().MatchString(value)
	case "allowoldpasswords":
		c.AllowOldPasswords = isOn(value)
	case "allowfallbacktoplaintext":
		c.AllowFallbackToPlaintext = isOn(value)
	case "protocol":
		if !strings.EqualFold(value, "tcp") {
			return errors.New("want tcp, or a path in the option socket")
		}
	case "ssldisabled":
		if isOn(value) {
			return setTLS(c, "false")
		}
	case "tls":
		if !slices.Contains([]string{"true", "1", "false", "0", "skip-verify", "preferred", verifyCA, ""}, strings.ToLower(value)) {
			return errors.New("want true, false, skip-verify or preferred: only the program knows a configuration that it has registered")
		}
		return setTLS(c, value)
	case "sslmode", "sslaccept":
		tls, ok := tlsBySSLMode[strings.ToUpper(value)]
		if !ok {
			return errors.New("want DISABLED, PREFERRED, REQUIRED, VERIFY_CA or VERIFY_IDENTITY")
		}
		return setTLS(c, tls)
	case "sslca", "serversslcert":
		if value == "" {
			return errors.New("want the path of a PEM file")
		}
		*caFile = value
	case "socket", "socketpath", "unixsocket":
		c.Net, c.Addr = "unix", value
	case "ssl", "sslverifycert", "verifyservercertificate":
		if !isOff(value) && !onlyEncrypts().MatchString(value) {
			return setTLS(c, verifyCA)
		}
	case "usessl", "requiressl", "tlsversion", "tlsversions", "enabledtlsprotocols", "enabledsslprotocolsuites", "trustservercertificate",
		"trustcertificatekeystoreurl", "trustcertificatekeystoretype", "trustcertificatekeystorepassword":
		// Another option decides whether to verify the server, which needs ssl-ca.
	default:
		if transportOption().MatchString(name) && !isOff(value) {
			return errors.New("remove this option: for the connection, want only tls (true or skip-verify), ssl-mode, ssl-ca and socket (a path)")
		}
	}
	return nil
}

func isOn(value string) bool {
	return slices.Contains([]string{"1", "true", "y", "yes", "on"}, strings.ToLower(value))
}

func isOff(value string) bool {
	return slices.Contains([]string{"0", "false", "no", "off"}, strings.ToLower(value))
}

func setTLS(c *mysql.Config, value string) error {
	if c.TLSConfig != "" && c.TLSConfig != value {
		return errors.New("another option sets TLS differently")
	}
	c.TLSConfig = value
	return nil
}
