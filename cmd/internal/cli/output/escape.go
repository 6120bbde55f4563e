package output

import (
	"fmt"
	"strconv"
	"strings"
	"unicode/utf8"

	"holdfast"
)

// Label converts s to at most 256 bytes of valid UTF-8 without control characters.
func Label(s string) string {
	s = Escape(strings.ToValidUTF8(s, "\uFFFD"), IsControl)
	for len(s) > holdfast.MaxLabel {
		_, size := utf8.DecodeLastRuneInString(s)
		s = s[:len(s)-size]
	}
	return s
}

// Printable makes untrusted text safe for a terminal by escaping unprintable
// characters.
func Printable(s string) string { return Escape(s, isHidden) }

// Quote quotes a name that needs escapes or looks quoted, so that it is unambiguous.
func Quote(s string) string {
	if strings.IndexFunc(s, isHidden) < 0 && !strings.HasPrefix(s, `"`) {
		return s
	}
	return strconv.Quote(s)
}

// Escape replaces the characters for which must is true with Unicode escapes.
func Escape(s string, must func(rune) bool) string {
	if strings.IndexFunc(s, must) < 0 {
		return s
	}
	var b strings.Builder
	for _, r := range s {
		switch {
		case !must(r):
			b.WriteRune(r)
		case r > 0xffff:
			fmt.Fprintf(&b, `\U%08x`, r)
		default:
			fmt.Fprintf(&b, `\u%04x`, r)
		}
	}
	return b.String()
}

// isHidden matches control, zero-width and directional characters, and unusual spaces.
func isHidden(r rune) bool { return !strconv.IsPrint(r) }

// IsControl reports whether r is a control, line-separating or bidirectional
// character.
func IsControl(r rune) bool {
	return r < 0x20 || (r >= 0x7f && r < 0xa0) || r == '\u2028' || r == '\u2029' ||
		(r >= '\u202a' && r <= '\u202e') || (r >= '\u2066' && r <= '\u2069')
}

// PrintableLines is Printable, but keeps newlines and turns leading tabs into spaces.
func PrintableLines(s string) string {
	lines := strings.Split(s, "\n")
	for i := range lines {
		text := strings.TrimLeft(lines[i], "\t")
		lines[i] = strings.Repeat("  ", len(lines[i])-len(text)) + Printable(text)
	}
	return strings.Join(lines, "\n")
}

// ShellQuote makes s one shell word. Unprintable characters are produced by printf,
// which loses trailing newlines; lock names have none.
func ShellQuote(s string) string {
	plain := func(r rune) bool {
		return r >= 'a' && r <= 'z' || r >= 'A' && r <= 'Z' || r >= '0' && r <= '9' || strings.ContainsRune("-_./:@%+,", r)
	}
	if s != "" && !strings.HasPrefix(s, "-") && strings.IndexFunc(s, func(r rune) bool { return !plain(r) }) < 0 {
		return s
	}
	if strings.IndexFunc(s, isHidden) < 0 {
		return singleQuoted(s)
	}
	var b strings.Builder
	for _, r := range s {
		switch {
		case r == '\\':
			b.WriteString(`\\`)
		case !isHidden(r):
			b.WriteRune(r)
		default:
			for _, c := range []byte(string(r)) {
				fmt.Fprintf(&b, `\0%03o`, c)
			}
		}
	}
	return `"$(printf %b ` + singleQuoted(b.String()) + `)"`
}

func singleQuoted(s string) string { return "'" + strings.ReplaceAll(s, "'", `'\''`) + "'" }
