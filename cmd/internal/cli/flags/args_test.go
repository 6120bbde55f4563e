package flags

import (
	"strings"
	"testing"

	"holdfast/cmd/internal/cli/exit"
)

func TestCheckLockName(t *testing.T) {
	t.Parallel()
	const rule = "want 1 to 512 bytes of UTF-8 in Unicode normal form C (NFC), without control characters"
	for name, want := range map[string]string{
		"":                       "lock name is empty: " + rule,
		"a\nb":                   `lock name "a\nb" has the control character U+000A: ` + rule,
		"a\x00":                  `lock name "a\x00" has the control character U+0000: ` + rule,
		"\xff":                   `lock name "\xff" is not UTF-8: ` + rule,
		strings.Repeat("x", 513): "lock name has 513 bytes: " + rule,
		"e\u0301":                `lock name "e\u0301" is not in normal form C: write it as "\u00e9"; ` + rule,
	} {
		err := CheckLockName(name)
		if exit.Code(err) != exit.Usage || err.Error() != want {
			t.Errorf("%q: got %v, want %q", name, err, want)
		}
	}
	for _, name := range []string{"a", "jobs/é", "with space", "-x", strings.Repeat("x", 512)} {
		if err := CheckLockName(name); err != nil {
			t.Errorf("%q: %v", name, err)
		}
	}
}
