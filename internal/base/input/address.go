package input

import (
	"errors"
	"fmt"
	"net"
	"strings"

	"holdfast/internal/base/lazyregexp"
)

// Transport is what the scheme of an address says about encryption.
type Transport string

// The values of Transport.
const (
	Unspecified Transport = ""
	Plaintext   Transport = "http"
	TLS         Transport = "https"
)

var schemes = map[string]Transport{"tcp": Unspecified, "grpc": Unspecified, "http": Plaintext, "https": TLS, "grpcs": TLS}

// Address reduces a URL to host:port; other text is only cleaned. The caller
// validates the result, and must honor the transport.
func Address(s string) (string, Transport, error) {
	s = Clean(s)
	scheme, rest, isURL := strings.Cut(s, "://")
	if !isURL {
		if addr := strings.TrimRight(s, "/"); addr != "" {
			s = addr
		}
		return s, Unspecified, nil
	}
	rest = strings.TrimRight(rest, "/")
	transport, known := schemes[strings.ToLower(scheme)]
	switch _, _, err := net.SplitHostPort(rest); {
	case !known:
		return "", "", fmt.Errorf("unknown scheme %s: want host:port, or an http or https URL", Quote(scheme))
	case strings.ContainsAny(rest, "/?#@"):
		return "", "", errors.New("the URL has a path, a query or credentials: want host:port only")
	case err != nil:
		return "", "", errors.New("the URL has no port, which could mean the scheme's default or Holdfast's: want host:port")
	}
	return rest, transport, nil
}

// ErrDatabaseAddress reports a database's URL or connection string in place of a server's address.
var ErrDatabaseAddress = errors.New("the address is a database's: want the host:port of a Holdfast server")

var databaseAddress = lazyregexp.New(`(?i)\b(jdbc:[a-z]|(postgres|postgresql|mysql|mariadb)(\+\w+)?://|(password|pwd|dbname)\s*=)`)

// secretInList is narrower than secretparam.Index, because a list may name members, as in turnkey=host:port.
var secretInList = lazyregexp.New(`(?i)(password|client_secret|scram_\w+_key)\s*=`)

// RefuseSecrets refuses a list of servers that may contain a password, without quoting it. Call it
// before splitting the list, because a password may contain a separator.
func RefuseSecrets(list string) error {
	switch {
	case databaseAddress().MatchString(list):
		return ErrDatabaseAddress
	case strings.Contains(list, "@"), secretInList().MatchString(list):
		return errors.New("an address has credentials: want host:port only")
	}
	return nil
}

// List splits s at commas and line breaks, cleans the items and drops empty ones.
func List(s string) []string {
	return split(Clean(s), func(r rune) bool { return r == ',' || r == '\n' })
}

func split(s string, separator func(rune) bool) (items []string) {
	for item := range strings.FieldsFuncSeq(s, separator) {
		if item = Clean(item); item != "" {
			items = append(items, item)
		}
	}
	return items
}

var spacedEquals = lazyregexp.New(` ?= ?`)

// Fields is List for items that contain no space, so that spaces and semicolons
// separate them too. It keeps "name = value" together.
func Fields(s string) []string {
	return split(spacedEquals().ReplaceAllString(words(s), "="), func(r rune) bool { return r == ',' || r == ';' || r == ' ' })
}

// Addresses applies Address to each item of a non-empty list, which may be in
// brackets. Items keep a prefix "name=".
func Addresses(s string) (items []string, transport Transport, err error) {
	if s = Clean(s); strings.HasPrefix(s, "[") && strings.HasSuffix(s, "]") {
		s = s[1 : len(s)-1]
	}
	for _, item := range Fields(s) {
		prefix := ""
		if name, rest, ok := strings.Cut(item, "="); ok && !strings.Contains(name, ":") {
			prefix, item = name+"=", rest
		}
		addr, t, err := Address(item)
		switch {
		case err != nil:
			return nil, "", err
		case transport == Unspecified:
			transport = t
		case t != Unspecified && t != transport:
			return nil, "", errors.New("the list mixes http and https: use one scheme")
		}
		items = append(items, prefix+addr)
	}
	if len(items) == 0 {
		return nil, "", errors.New("the list is empty: want host:port")
	}
	return items, transport, nil
}
