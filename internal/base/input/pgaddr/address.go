// Package pgaddr reads PostgreSQL addresses for every command, in the forms that programs in any
// language keep in DATABASE_URL.
package pgaddr

import (
	"errors"
	"maps"
	"net/url"
	"slices"
	"strings"

	"holdfast/internal/base/input"
	"holdfast/internal/base/lazyregexp"
)

// An Address is a connection string, split so that it can be written again with another
// host. pgconn and net/url cannot do that: one forgets the program's own parameters, and the
// other refuses host lists and socket directories.
type Address struct {
	Scheme   string            // without "://"; empty for keyword=value pairs
	Settings map[string]string // where and how to connect, by libpq's keywords
	Kept     []string          // the parameters that a program behind a relay still needs

	parameters []parameter
	sslTrue    bool // only ssl=true has asked for verification
}

type parameter struct {
	key, value string
	text       string // as written
}

var (
	schemePattern   = lazyregexp.New(`^([A-Za-z][\w+.:-]*)://`)
	postgresSchemes = lazyregexp.New(`^(jdbc:postgresql|r2dbc:(pool:)?postgres(ql)?(:failover)?|(postgres|postgresql|postgis|pgsql|psql|pg|pgx[45]?|ecto|timescale(db)?)(\+\w+)?)$`)
	hostPattern     = lazyregexp.New(`^(?:\[([^\]]+)\]|([^:\[\]]*))(?::(\d*))?$`)
	keyPattern      = lazyregexp.New(`^[\w.\[\]-]+$`)
	keywordPair     = lazyregexp.New(`(?s)^([A-Za-z_][\w.]*)\s*=\s*(?:'((?:\\.|[^'\\])*)'|((?:\\.|[^\s'\\])(?:\\.|[^\s\\])*)|$)`)
	plainValue      = lazyregexp.New(`^[\w./-]+$`)
	backslashEscape = lazyregexp.New(`(?s)\\(.)`)
)

// These errors quote nothing, because any part of a malformed address may be a password.
var (
	ErrNotPostgres = errors.New("the value is not a PostgreSQL address: want postgres://user@host/database")
	ErrMySQL       = errors.New("the value is a MySQL address, and only PostgreSQL is supported here")
	errMalformed   = errors.New("the URL is malformed; check its port, and percent-encode characters such as / ? @ % in its password and database name")
)

// Matches reports whether text is meant as a PostgreSQL address, although it may be malformed.
func Matches(text string) bool {
	a, err := split(text)
	return errors.Is(err, errMalformed) || err == nil && len(a.Scheme)+len(a.parameters) > 0
}

// IsNoPath is [Matches] for a value that may also be the name of a file, such as env=prod.db.
// Keywords count only if they name a host, a database or a service.
func IsNoPath(text string) bool {
	a, _ := split(text)
	locates := func(p parameter) bool { return p.key == "host" || p.key == "dbname" || p.key == "service" }
	return Matches(text) && (strings.Contains(text, "://") || slices.ContainsFunc(a.parameters, locates))
}

// Parse reads an address. An empty one leaves everything to libpq's variables.
func Parse(text string) (Address, error) {
	a, err := split(text)
	if err == nil {
		err = a.divide()
	}
	if err == nil {
		err = a.checkSeparators()
	}
	return a, err
}

func split(text string) (Address, error) {
	text = input.Clean(text)
	if input.IsQuoted(text) {
		return Address{}, input.ErrQuotes
	}
	m := schemePattern().FindStringSubmatch(text)
	switch {
	case m != nil && postgresSchemes().MatchString(m[1]):
		return parseURL(m[1], text[len(m[0]):])
	case m != nil && (strings.Contains(m[1], "mysql") || strings.Contains(m[1], "mariadb")), strings.Contains(text, "@tcp("):
		return Address{}, ErrMySQL
	}
	a := Address{Settings: map[string]string{}}
	for text != "" {
		pair := keywordPair().FindStringSubmatch(text)
		if pair == nil {
			return Address{}, ErrNotPostgres
		}
		key, value := pair[1], backslashEscape().ReplaceAllString(pair[2]+pair[3], "$1")
		if !slices.Contains(secretKeywords, key) && strings.Contains(pair[3], ";") {
			return Address{}, ErrNotPostgres // ADO.NET's form, whose password would become part of this value
		}
		a.parameters = append(a.parameters, parameter{key, value, a.Format(key, value)})
		text = strings.TrimSpace(text[len(pair[0]):])
	}
	return a, nil
}

func parseURL(scheme, rest string) (a Address, err error) {
	a = Address{Scheme: scheme, Settings: map[string]string{}}
	encoded := map[string]string{}
	authority, _, _ := strings.Cut(rest, "/")
	if at := strings.LastIndexByte(authority, '@'); at >= 0 {
		encoded["user"], encoded["password"], _ = strings.Cut(rest[:at], ":")
		rest = rest[at+1:]
	}
	rest, query, _ := strings.Cut(rest, "?")
	authority, encoded["dbname"], _ = strings.Cut(rest, "/")
	if strings.Contains(rest, "@") || strings.Contains(encoded["user"], "?") || strings.ContainsAny(encoded["dbname"], "&;") {
		return a, errMalformed
	}
	var hosts, ports []string
	for host := range strings.SplitSeq(authority, ",") {
		m := hostPattern().FindStringSubmatch(host)
		if m == nil {
			return a, errMalformed
		}
		hosts, ports = append(hosts, m[1]+m[2]), append(ports, m[3])
	}
	encoded["host"], encoded["port"] = strings.Join(hosts, ","), strings.Join(ports, ",")
	for key, value := range encoded {
		if value == "" {
			continue
		}
		if a.Settings[key], err = url.PathUnescape(value); err != nil {
			return a, errMalformed
		}
	}
	return a, a.parseQuery(query)
}

func (a *Address) parseQuery(query string) error {
	unescape := url.PathUnescape
	if a.IsJDBC() || strings.Contains(a.Scheme, "+") {
		unescape = url.QueryUnescape // unlike libpq, JDBC and SQLAlchemy read + as a space
	}
	for text := range strings.SplitSeq(query, "&") {
		if text == "" {
			continue
		}
		written, value, _ := strings.Cut(text, "=")
		key, keyErr := unescape(written)
		value, valueErr := unescape(value)
		if keyErr != nil || valueErr != nil || !keyPattern().MatchString(key) {
			return errMalformed
		}
		a.parameters = append(a.parameters, parameter{key, value, text})
	}
	return nil
}

// IsJDBC reports whether the address is a JDBC URL.
func (a Address) IsJDBC() bool { return strings.HasPrefix(a.Scheme, "jdbc:") }

// Format writes one parameter in the address's syntax.
func (a Address) Format(key, value string) string {
	if a.Scheme == "" && plainValue().MatchString(value) {
		return key + "=" + value // some programs search for a setting, and do not expect quotes
	}
	if a.Scheme == "" {
		return key + "='" + strings.NewReplacer(`\`, `\\`, `'`, `\'`).Replace(value) + "'"
	}
	return key + "=" + escape(value)
}

// escape encodes text for any part of a URL.
func escape(text string) string { return strings.ReplaceAll(url.QueryEscape(text), "+", "%20") }

// Keywords writes settings as keyword=value pairs.
func Keywords(settings map[string]string) string {
	var pairs []string
	for _, key := range slices.Sorted(maps.Keys(settings)) {
		pairs = append(pairs, Address{}.Format(key, settings[key]))
	}
	return strings.Join(pairs, " ")
}

// At writes an address of the same form for another host. An empty password is left out.
func (a Address) At(host, port, user, password, database string, parameters []string) string {
	login, userinfo := []string{a.Format("user", user)}, escape(user)
	if password != "" {
		login, userinfo = append(login, a.Format("password", password)), userinfo+":"+escape(password)
	}
	userinfo += "@"
	switch {
	case a.Scheme == "":
		place := Keywords(map[string]string{"host": host, "port": port, "dbname": database})
		return strings.Join(slices.Concat([]string{place}, login, parameters), " ")
	case a.IsJDBC():
		userinfo, parameters = "", slices.Concat(login, parameters)
	}
	text := a.Scheme + "://" + userinfo + host + ":" + port + "/" + escape(database)
	if len(parameters) > 0 {
		text += "?" + strings.Join(parameters, "&")
	}
	return text
}
