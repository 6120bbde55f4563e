package clientconfig

import (
	"os"
	"path/filepath"
	"testing"
)

// A token kept the quotes that an env file had left, and so never matched.
func TestTokenFileLosesItsQuotes(t *testing.T) {
	for line, want := range map[string]string{
		`abc`: "abc", `"abc"`: "abc", `ann:'abc'`: "abc", `"ann:abc"`: "abc", `"ann": "abc"`: "abc", `a"bc"`: `a"bc"`,
	} {
		path := filepath.Join(t.TempDir(), "token")
		if err := os.WriteFile(path, []byte(line+"\n"), 0o600); err != nil {
			t.Fatal(err)
		}
		if got, err := readToken(path); err != nil || got != want {
			t.Errorf("%s: got %q and %v, want %q", line, got, err, want)
		}
	}
}
