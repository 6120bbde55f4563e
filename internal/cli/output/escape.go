package output

import (
	"fmt"
	"strconv"
	"strings"
	"unicode/utf8"

	"holdfast"
)

// Label makes a text fit for a label: valid, without control characters, at
// most 256 bytes.
func Label(s string) string {
	s = Escape(strings.ToValidUTF8(s, "\uFFFD"), IsControl)
	for len(s) > holdfast.MaxLabel {
		_, size := utf8.DecodeLastRuneInString(s)
		s = s[:len(s)-size]
	}
	return s
}

// Printable makes a text that somebody else chose safe for a terminal, and
// shows what cannot be seen: every character that is not printable becomes an
// escape.
func Printable(s string) string { return Escape(s, isHidden) }

// Quote is printable for a name, which must not be taken for another: one that
// needs escapes, or looks as if it were quoted, is quoted.
func Quote(s string) string {
	if strings.IndexFunc(s, isHidden) < 0 && !strings.HasPrefix(s, `"`) {
		return s
	}
	return strconv.Quote(s)
}

// Escape writes the characters that must not be shown as escapes.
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

// isHidden: control characters, those of zero width, marks of direction, and
// blanks other than the space.
func isHidden(r rune) bool { return !strconv.IsPrint(r) }

// IsControl reports whether r is a control, line-separating or bidirectional
// character.
func IsControl(r rune) bool {
	return r < 0x20 || (r >= 0x7f && r < 0xa0) || r == '\u2028' || r == '\u2029' ||
		(r >= '\u202a' && r <= '\u202e') || (r >= '\u2066' && r <= '\u2069')
}

// PrintableLines is printable, but keeps line ends, and the tabs by which
// drivers indent their lines as blanks.
func PrintableLines(s string) string {
	lines := strings.Split(s, "\n")
	for i := range lines {
		text := strings.TrimLeft(lines[i], "\t")
		lines[i] = strings.Repeat("  ", len(lines[i])-len(text)) + Printable(text)
	}
	return strings.Join(lines, "\n")
}

// ShellQuote makes s one word of a shell, so that a printed command can be
// pasted. What cannot be seen, or would change how the line looks, is printed
// by the shell itself; that drops newlines at the end, which no name has.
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
