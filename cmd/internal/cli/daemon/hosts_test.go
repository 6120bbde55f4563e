package daemon

import (
	"slices"
	"testing"
)

func TestParseAllowedHosts(t *testing.T) {
	if got, err := ParseAllowedHosts(" my_upstream, b.example:443;https://c.example/,\r"); !slices.Equal(got, []string{"my_upstream", "b.example", "c.example"}) {
		t.Errorf("%q, %v", got, err)
	}
	for _, bad := range []string{"*", "*.example", ".example", "10.0.0.0/8", ":80", "café.example"} {
		if got, err := ParseAllowedHosts(bad); err == nil {
			t.Errorf("%s: accepted as %q", bad, got)
		}
	}
}
