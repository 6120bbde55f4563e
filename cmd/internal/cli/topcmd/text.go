package topcmd

import (
	"fmt"
	"strings"

	"github.com/rivo/uniseg"

	"holdfast/cmd/internal/cli/output"
)

// maxMarks limits the combining marks per letter; more would overlap other rows.
const maxMarks = 3

// sanitize escapes characters that are unprintable or change their neighbors' width.
func sanitize(s string) string {
	s = output.Printable(s)
	var b strings.Builder
	marks := maxMarks // none before the first letter
	for _, r := range s {
		switch {
		case widens(r):
			b.WriteString(output.Escape(string(r), widens))
			marks = 0
		case RuneWidth(r) > 0:
			b.WriteRune(r)
			marks = 0
		case marks < maxMarks:
			b.WriteRune(r)
			marks++
		default:
			fmt.Fprintf(&b, `\u%04x`, r)
		}
	}
	return b.String()
}

// widens matches variation selectors, and letters that look like spaces.
func widens(r rune) bool {
	switch {
	case r >= 0xfe00 && r <= 0xfe0f, r >= 0xe0100 && r <= 0xe01ef:
		return true
	case r == 0x034f, r == 0x115f, r == 0x1160, r == 0x2800, r == 0x3164, r == 0xffa0:
		return true
	}
	return false
}

// RuneWidth returns the number of terminal cells that r occupies.
func RuneWidth(r rune) int { return uniseg.StringWidth(string(r)) }

// Width returns the number of terminal cells that s occupies.
func Width(s string) int {
	n := 0
	for _, r := range s {
		n += RuneWidth(r)
	}
	return n
}

// fit makes s exactly w cells wide. What is cut off is marked.
func fit(s string, w int, right bool) string {
	have := Width(s)
	if have > w {
		s, have = cut(s, w), w
	}
	pad := strings.Repeat(" ", max(0, w-have))
	if right {
		return pad + s
	}
	return s + pad
}

// cut shortens s to w cells, the last of them a mark.
func cut(s string, w int) string {
	if w <= 0 {
		return ""
	}
	var b strings.Builder
	n := 0
	for _, r := range s {
		c := RuneWidth(r)
		if n+c > w-1 {
			break
		}
		b.WriteRune(r)
		n += c
	}
	b.WriteString("…")
	return b.String() + strings.Repeat(" ", w-1-n)
}
