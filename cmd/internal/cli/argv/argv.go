// Package argv keeps passwords out of the process list.
package argv

import (
	"os"
	"strings"
	"unsafe"

	"holdfast/internal/base/input/secretparam"
)

// HidePasswords replaces os.Args with copies, and overwrites the passwords in the originals, which
// other users can read. Call it before anything else has kept an argument.
func HidePasswords() {
	for i, original := range os.Args[1:] {
		masked := mask(original)
		if masked != original {
			os.Args[1+i] = strings.Clone(original)
			copy(unsafe.Slice(unsafe.StringData(original), len(original)), masked)
		}
	}
}

// mask returns an argument of the same length without the passwords of its addresses. It does not
// parse them, because a password may be written wrongly. Hiding too much does no harm.
func mask(arg string) string {
	masked := []byte(arg)
	hide := func(from, to int) { copy(masked[from:to], strings.Repeat("x", to-from)) }
	if end := strings.LastIndexByte(arg, '@'); end >= 0 {
		if start := passwordStart(arg[:end]); start >= 0 {
			hide(start, end)
		}
	}
	if start := secretparam.Index(arg); start >= 0 {
		hide(start, len(arg))
	}
	return string(masked)
}

// passwordStart returns where the password begins in the text before an address's @, or -1.
// A URL's user is hidden too, because Redis takes a single word there for the password.
func passwordStart(text string) int {
	_, rest, found := strings.Cut(text, ":")
	if !found {
		return -1
	}
	return len(text) - len(strings.TrimPrefix(rest, "//"))
}
