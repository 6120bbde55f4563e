package core

import (
	"strings"
)

// Clip shortens a statement for an error text.
func Clip(s string) string {
	const most = 120
	if len(s) <= most {
		return s
	}
	return s[:most] + "…"
}

// Squeeze normalizes white space, so that definitions can be compared.
func Squeeze(s string) string { return strings.Join(strings.Fields(s), " ") }

// IsWordByte reports whether c can be part of an unquoted name or keyword.
func IsWordByte(c byte) bool {
	switch {
	case 'a' <= c && c <= 'z', 'A' <= c && c <= 'Z', '0' <= c && c <= '9', c >= 0x80:
		return true
	}
	return c == '_' || c == '$'
}
