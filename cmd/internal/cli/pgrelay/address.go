package pgrelay

import (
	"errors"
	"maps"
	"net/url"
	"slices"
	"strings"

	"holdfast/internal/lazyregexp"
)

// An address is a connection string, split so that it can be written again with another
// host. pgconn and net/url cannot do that: one forgets the program's own parameters, and the
// other refuses host lists and socket directories.
type address struct {
	scheme     string            // without "://"; empty for keyword=value pairs
	location   map[string]string // what precedes a URL's query, by libpq's keywords
	parameters []parameter
}

type parameter struct {
	key, value string
	text       string // as written
}

var (
	schemePattern   = lazyregexp.New(`^([A-Za-z][\w+.:-]*)://`)
	postgresSchemes = lazyregexp.New(`^(jdbc:postgresql|r2dbc:(pool:)?postgres(ql)?|(postgres|postgresql|postgis|pgsql|psql|pg|pgx[45]?|ecto|timescale(db)?)(\+\w+)?)$`)
	hostPattern     = lazyregexp.New(`^(?:\[([^\]]+)\]|([^:\[\]]*))(?::(\d*))?$`)
	keyPattern      = lazyregexp.New(`^[\w.\[\]-]+$`)
	keywordPair     = lazyregexp.New(`(?s)^([A-Za-z_][\w.]*)\s*=\s*(?:'((?:\\.|[^'\\])*)'|((?:\\.|[^\s'\\])(?:\\.|[^\s\\])*)|$)`)
	plainValue      = lazyregexp.New(`^[\w./-]+$`)
	backslashEscape = lazyregexp.New(`(?s)\\(.)`)
)

// These errors quote nothing, because any part of a malformed address may be a password.
var (
	errNotPostgres = errors.New("the value is not a PostgreSQL address: want postgres://user@host/database")
	errMySQL       = errors.New("the value is a MySQL address, and only PostgreSQL is supported; use the MySQL gate's fenced blocks")
	errMalformed   = errors.New("the URL is malformed; check its port, and percent-encode characters such as / ? @ % in its password and database name")
)

func parseAddress(text string) (address, error) {
	text = strings.TrimSpace(text)
	m := schemePattern().FindStringSubmatch(text)
	switch {
	case m != nil && postgresSchemes().MatchString(m[1]):
		return parseURL(m[1], text[len(m[0]):])
	case m != nil && (strings.Contains(m[1], "mysql") || strings.Contains(m[1], "mariadb")), strings.Contains(text, "@tcp("):
		return address{}, errMySQL
	}
	var a address
	for text != "" {
		pair := keywordPair().FindStringSubmatch(text)
		if pair == nil {
			return address{}, errNotPostgres
		}
		key, value := pair[1], backslashEscape().ReplaceAllString(pair[2]+pair[3], "$1")
		if key != "password" && key != "sslpassword" && strings.Contains(pair[3], ";") {
			return address{}, errNotPostgres // ADO.NET's form, whose password would become part of this value
		}
		a.parameters = append(a.parameters, parameter{key, value, a.format(key, value)})
		text = strings.TrimSpace(text[len(pair[0]):])
	}
	return a, nil
}

func parseURL(scheme, rest string) (a address, err error) {
	a = address{scheme: scheme, location: map[string]string{}}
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
		if a.location[key], err = url.PathUnescape(value); err != nil {
			return a, errMalformed
		}
	}
	return a, a.parseQuery(query)
}

func (a *address) parseQuery(query string) error {
	unescape := url.PathUnescape
	if a.isJDBC() || strings.Contains(a.scheme, "+") {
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

func (a address) isJDBC() bool { return strings.HasPrefix(a.scheme, "jdbc:") }

// format writes one parameter in the address's syntax.
func (a address) format(key, value string) string {
	if a.scheme == "" && plainValue().MatchString(value) {
		return key + "=" + value // some programs search for a setting, and do not expect quotes
	}
	if a.scheme == "" {
		return key + "='" + strings.NewReplacer(`\`, `\\`, `'`, `\'`).Replace(value) + "'"
	}
	return key + "=" + escape(value)
}

// escape encodes text for any part of a URL.
func escape(text string) string { return strings.ReplaceAll(url.QueryEscape(text), "+", "%20") }

// keywords writes settings as keyword=value pairs.
func keywords(settings map[string]string) string {
	var pairs []string
	for _, key := range slices.Sorted(maps.Keys(settings)) {
		pairs = append(pairs, address{}.format(key, settings[key]))
	}
	return strings.Join(pairs, " ")
}

// at writes an address of the same form for a loopback port. An empty password is left out.
func (a address) at(port, user, password, database string, parameters []string) string {
	login, userinfo := []string{a.format("user", user)}, escape(user)
	if password != "" {
		login, userinfo = append(login, a.format("password", password)), userinfo+":"+escape(password)
	}
	userinfo += "@"
	switch {
	case a.scheme == "":
		place := keywords(map[string]string{"host": loopback, "port": port, "dbname": database})
		return strings.Join(slices.Concat([]string{place}, login, parameters), " ")
	case a.isJDBC():
		userinfo, parameters = "", slices.Concat(login, parameters)
	}
	text := a.scheme + "://" + userinfo + loopback + ":" + port + "/" + escape(database)
	if len(parameters) > 0 {
		text += "?" + strings.Join(parameters, "&")
	}
	return text
}
