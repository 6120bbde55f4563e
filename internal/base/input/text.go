// Package input reads settings and small files as people and their tools write
// them. It accepts every spelling that has one possible meaning, and refuses the
// others with the cause.
package input

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	encoding "golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"

	"holdfast/internal/base/input/secretparam"
	"holdfast/internal/base/lazyregexp"
)

const bom = "\ufeff"

// isBlank reports whether r is white space or an invisible formatting character.
func isBlank(r rune) bool { return unicode.IsSpace(r) || unicode.Is(unicode.Cf, r) }

// Trim removes white space and invisible characters from both ends of s.
func Trim(s string) string { return strings.TrimFunc(s, isBlank) }

// Clean is Trim, and also removes the enclosing quotes that env files leave.
func Clean(s string) string {
	s = Trim(s)
	for _, q := range [][2]string{{`"`, `"`}, {`'`, `'`}, {"“", "”"}, {"‘", "’"}} {
		rest, opened := strings.CutPrefix(s, q[0])
		if inner, after, closed := strings.Cut(rest, q[1]); opened && closed && after == "" {
			return Trim(inner)
		}
	}
	return s
}

// ErrQuotes reports an address with a quote that [Clean] cannot remove.
var ErrQuotes = errors.New("the value begins with a quote: remove its quotes and anything after them, " +
	"which 'docker --env-file' keeps")

// IsQuoted reports whether s begins with a quote.
func IsQuoted(s string) bool {
	first, _ := utf8.DecodeRuneInString(Trim(s))
	return strings.ContainsRune(`"'“‘`, first)
}

var (
	userinfo    = lazyregexp.New(`://.*@`)
	addressLike = lazyregexp.New(`(?i)://|@tcp\(|\b(host|server|dbname|user)\s*=`)
)

// Quote formats s for an error message: quoted, shortened, and without the
// credentials of an address.
func Quote(s string) string {
	const limit = 120
	if start := secretparam.Index(s); start >= 0 && addressLike().MatchString(s) {
		// With an @ in what is cut off, the text before it may be part of a URL's password.
		if scheme, _, isURL := strings.Cut(s[:start], "://"); isURL && strings.Contains(s[start:], "@") {
			start = len(scheme + "://")
		}
		s = s[:start] + "…"
	}
	if s = userinfo().ReplaceAllString(s, "://…@"); len(s) > limit {
		return fmt.Sprintf("%q… (%d bytes)", strings.ToValidUTF8(s[:limit], ""), len(s))
	}
	return strconv.Quote(s)
}

// LookupEnv is os.LookupEnv, and also finds a variable whose name an env file has
// left with a byte order mark or a space.
func LookupEnv(name string) (string, bool) {
	if value, ok := os.LookupEnv(name); ok {
		return value, true
	}
	for _, entry := range os.Environ() {
		if key, value, _ := strings.Cut(entry, "="); Trim(key) == name {
			return value, true
		}
	}
	return "", false
}

// Getenv returns the cleaned value of an environment variable.
func Getenv(name string) string {
	value, _ := LookupEnv(name)
	return Clean(value)
}

// ReadFile reads a file of at most limit bytes.
func ReadFile(path string, limit int) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	data, err := io.ReadAll(io.LimitReader(f, int64(limit)+1))
	if len(data) > limit {
		return nil, fmt.Errorf("%s is longer than %d bytes", path, limit)
	}
	return data, err
}

// ReadText reads a file of at most limit bytes and decodes it with Text.
func ReadText(path string, limit int) (string, error) {
	data, err := ReadFile(path, limit)
	if err != nil {
		return "", err
	}
	text, err := Text(data)
	if err != nil {
		return "", fmt.Errorf("%s: %w", path, err)
	}
	return text, nil
}

var lineEnds = strings.NewReplacer("\r\n", "\n", "\r", "\n")

// ToUTF8 removes a byte order mark, and decodes the UTF-16 that one announces.
func ToUTF8(data []byte) ([]byte, error) {
	text, _, err := transform.Bytes(encoding.BOMOverride(transform.Nop), data)
	if bytes.Contains(text, []byte{0}) {
		return nil, errors.New("the text contains NUL bytes: it is binary, mixes encodings, or is UTF-16 without a byte order mark; save it as UTF-8")
	}
	return text, err
}

// Text is ToUTF8 for lines. It converts their endings to "\n", and removes the byte
// order marks that concatenation leaves at their starts.
func Text(data []byte) (string, error) {
	text, err := ToUTF8(data)
	return strings.ReplaceAll(lineEnds.Replace(string(text)), "\n"+bom, "\n"), err
}
