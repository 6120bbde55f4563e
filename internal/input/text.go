// Package input reads settings and small files as people and their tools write
// them. It accepts every spelling that has one possible meaning, and refuses the
// others with the cause. It depends on the standard library only.
package input

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf16"

	"holdfast/internal/lazyregexp"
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

var userinfo = lazyregexp.New(`://.*@`)

// Quote formats s for an error message: quoted, shortened, and without the
// credentials of a URL.
func Quote(s string) string {
	const limit = 120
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

// Text decodes UTF-8 or UTF-16. It converts line endings to "\n" and removes byte
// order marks, including those that concatenation leaves at the start of a line.
func Text(data []byte) (string, error) {
	text := string(data)
	if order := utf16Order(data); order != nil {
		if len(data)%2 != 0 {
			return "", errors.New("the file is truncated UTF-16, or mixes encodings; save it as UTF-8")
		}
		units := make([]uint16, len(data)/2)
		for i := range units {
			units[i] = order.Uint16(data[2*i:])
		}
		text = string(utf16.Decode(units))
	}
	if strings.Contains(text, "\x00") {
		return "", errors.New("the file contains NUL bytes: it is binary, or mixes UTF-16 with another encoding; save it as UTF-8")
	}
	return strings.ReplaceAll(strings.TrimLeft(lineEnds.Replace(text), bom), "\n"+bom, "\n"), nil
}

// utf16Order recognizes UTF-16 by its byte order mark or a first ASCII character.
func utf16Order(data []byte) binary.ByteOrder {
	switch {
	case len(data) < 2:
	case bytes.HasPrefix(data, []byte{0xff, 0xfe}), data[1] == 0:
		return binary.LittleEndian
	case bytes.HasPrefix(data, []byte{0xfe, 0xff}), data[0] == 0:
		return binary.BigEndian
	}
	return nil
}
