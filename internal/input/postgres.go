package input

import (
	"bytes"
	"encoding/pem"
	"errors"
	"fmt"
	"net/url"
	"os"
	"strings"

	"holdfast/internal/lazyregexp"
)

// Postgres calls the driver's parse function on a connection string, after passing
// the TLS files that the string or the PGSSL* variables name through this package.
// The driver opens them itself, and skips the PEM blocks that it cannot read.
func Postgres[T any](dsn string, parse func(string) (*T, error)) (*T, error) {
	for _, name := range []string{"sslrootcert", "sslcert", "sslkey"} {
		written := postgresParameter(dsn, name)
		path, err := Path(written, LookupEnv)
		if err != nil || written == "system" || postgresParameter(dsn, "sslmode") == "disable" {
			continue // the driver reports a missing file if it needs it
		}
		repaired, err := repairPEM(path, name != "sslkey")
		switch {
		case err != nil:
			return nil, fmt.Errorf("%s %s: %w", name, path, err)
		case repaired == nil:
		case name != "sslrootcert": // reread for each connection, so a copy would hide renewals
			return nil, fmt.Errorf("%s %s: the PostgreSQL driver cannot read PEM with a byte order mark, UTF-16, indentation or missing line breaks; save it as plain ASCII", name, path)
		default:
			f, err := os.CreateTemp("", "holdfast-ca-")
			if err != nil {
				return nil, fmt.Errorf("%s %s: convert to plain PEM: %w", name, path, err)
			}
			defer os.Remove(f.Name())
			_, err = f.Write(repaired)
			if err = errors.Join(err, f.Close()); err != nil {
				return nil, err
			}
			path = f.Name()
		}
		if path != written {
			dsn = withPostgresParameter(dsn, name, path)
		}
	}
	return parse(dsn)
}

// repairPEM returns the canonical form of a file if pem.Decode would miss part of it.
func repairPEM(path string, certificates bool) ([]byte, error) {
	if info, err := os.Stat(path); err != nil || !info.Mode().IsRegular() {
		return nil, nil
	}
	data, err := ReadFile(path, MaxPEMBytes)
	if err == nil && certificates {
		_, err = Certificates(data)
	}
	if err != nil {
		return nil, err
	}
	var seen []byte
	for block, rest := pem.Decode(data); block != nil; block, rest = pem.Decode(rest) {
		seen = append(seen, pem.EncodeToMemory(block)...)
	}
	canonical, err := PEM(data)
	if bytes.Equal(seen, canonical) {
		return nil, err
	}
	return canonical, err
}

var (
	postgresURL     = lazyregexp.New(`^postgres(ql)?://`)
	urlParameter    = lazyregexp.New(`[?&](\w+)=([^&]*)`)
	keywordValue    = lazyregexp.New(`(\w+)\s*=\s*(?:'((?:\\.|[^'\\])*)'|((?:\\.|\S)*))`)
	backslashEscape = lazyregexp.New(`\\(.)`)
)

// postgresParameter returns the last value of a parameter, or else of its variable.
func postgresParameter(dsn, name string) string {
	value := os.Getenv("PG" + strings.ToUpper(name))
	if postgresURL().MatchString(dsn) {
		for _, m := range urlParameter().FindAllStringSubmatch(dsn, -1) {
			if m[1] == name {
				value, _ = url.PathUnescape(m[2]) // the driver reports a bad escape
			}
		}
		return value
	}
	for _, m := range keywordValue().FindAllStringSubmatch(dsn, -1) {
		if m[1] == name {
			value = backslashEscape().ReplaceAllString(m[2]+m[3], "$1")
		}
	}
	return value
}

// withPostgresParameter appends a parameter, which overrides earlier values.
func withPostgresParameter(dsn, name, value string) string {
	if !postgresURL().MatchString(dsn) {
		return fmt.Sprintf("%s %s='%s'", dsn, name, strings.NewReplacer(`\`, `\\`, `'`, `\'`).Replace(value))
	}
	separator := "?"
	if urlParameter().MatchString(dsn) {
		separator = "&"
	}
	return strings.TrimRight(dsn, "?&") + separator + name + "=" + strings.ReplaceAll(url.QueryEscape(value), "+", "%20")
}
