package clientconfig

import (
	"strings"
	"testing"
)

func TestServersHaveADefaultPort(t *testing.T) {
	for list, want := range map[string]string{
		"a, b:1": "a:7433 b:1", "10.0.0.1": "10.0.0.1:7433", "::1": "[::1]:7433", "[::1],[::2]:5": "[::1]:7433 [::2]:5", "[::1]": "[::1]:7433",
		"7433": "7433", "a:": "a:", // the caller refuses these
	} {
		if got, _, err := Servers(list); err != nil || strings.Join(got, " ") != want {
			t.Errorf("%q: got %q, %v, want %s", list, got, err, want)
		}
	}
}
