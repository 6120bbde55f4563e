package gateopen

import (
	"errors"
	"strings"
	"testing"

	"holdfast/gate/filegate"
)

// run --output advised a setting that it has no flag for.
func TestAdviceOnAnUnknownFileSystem(t *testing.T) {
	for _, hasFlag := range []bool{false, true} {
		_, _, err := openFile(t.Context(), Config{Place: "/proc/summary", Lock: "a", Create: true, hasTrustFlag: hasFlag})
		if !errors.Is(err, filegate.ErrCannotFence) || strings.Contains(err.Error(), "TrustLocks") || strings.Contains(err.Error(), "--trust-locks") != hasFlag {
			t.Errorf("with the flag %v: got %v", hasFlag, err)
		}
	}
}
