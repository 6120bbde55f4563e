// Package argv keeps passwords out of the process list.
package argv

import (
	"os"
	"slices"
	"strings"
	"unsafe"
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
	if start := passwordParameter(arg); start >= 0 {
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

// passwordNames are the ends of the names of parameters that hold a password.
var passwordNames = []string{"password", "passwd", "pass", "pwd"}

// passwordParameter returns where the value of the first parameter such as password= begins, or -1.
func passwordParameter(arg string) int {
	end := 0
	for part := range strings.SplitAfterSeq(arg, "=") {
		end += len(part)
		name := strings.ToLower(strings.TrimRight(part, " \t="))
		if slices.ContainsFunc(passwordNames, func(suffix string) bool { return strings.HasSuffix(name, suffix) }) {
			return end
		}
	}
	return -1
}
