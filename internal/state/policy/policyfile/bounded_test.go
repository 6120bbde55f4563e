package policyfile

import (
	"fmt"
	"reflect"
	"strings"
	"testing"

	"go.yaml.in/yaml/v4"

	"holdfast/internal/testkit/testutil"
)

func numbered(format string, n int) string {
	var text strings.Builder
	for i := range n {
		fmt.Fprintf(&text, format, i)
	}
	return text.String()
}

// The cost of these files grew with the square of their size. They have few lines, because each
// line meets regular expressions, whose pooled memory the race detector discards.
func TestRepetitionsAreRefusedCheaply(t *testing.T) {
	long := strings.Repeat("a", 50_000)
	for _, c := range [][2]string{
		{"roles: {\n a: [],\n" + strings.Repeat(" a: [],", 2000) + "}", `line 3: mapping key "a" already defined at line 2`},
		{"identities: {a: {tokens: {" + strings.Repeat("a,", 2000) + "}}}", "already defined"},
		{"roles:\n" + strings.Repeat("  ? "+long+"\n", 2), "line 3: mapping key"},
		{"identities: {a: {certificates: [&a " + long + strings.Repeat(", *a", 2000) + "]}}", "aliases expand"},
		{"roles: {a: [&a {allow: read, keys: [" + long + "]}" + strings.Repeat(", *a", 200) + "]}", "aliases expand"},
		{"roles: {a: [{allow: read, keys: " + long + "}]}\nidentities: {i: {roles: " + strings.Repeat("a ", 2000) + "b}}", "not defined"},
		{numbered("f%d: 1\n", 200), "line 1: unknown field"},
		{"roles:\n" + numbered("  r%d: []\n", 200) + "  z: [{deny: a}]", "line 202: unknown field"},
		{"roles:\n" + numbered("  r%d: []\n", 200) + `  "<<": []`, "invalid name"},
	} {
		var err error
		allocated := testutil.Allocated(func() { _, err = Read(c[0]) })
		if err == nil || !strings.Contains(err.Error(), c[1]) || len(err.Error()) > 300 || allocated > 32<<20 {
			t.Errorf("%.50q: allocated %d bytes for %.400v, want %q", c[0], allocated, err, c[1])
		}
	}
}

func TestLargeMappingsAreSplitAndKeepTheirMeaning(t *testing.T) {
	text := "roles:\n" + numbered("  %03d:\n", 200) +
		"identities:\n  <<: {i199: {roles: overridden}, merged: &base {roles: a, quotas: {locks: 1}}}\n" +
		numbered("  i%[1]d: {<<: *base, roles: r%[1]d}\n", 200)
	var want file
	testutil.Check(t, yaml.Unmarshal([]byte(text), &want))
	if got, _, err := decode(text); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got %v, %v; want %v", got, err, want)
	}

	var root yaml.Node
	testutil.Check(t, yaml.Unmarshal([]byte(text), &root))
	testutil.Check(t, root.Decode(&boundedFile{new(file)}))
	for pending := root.Content; len(pending) > 0; pending = append(pending[1:], pending[0].Content...) {
		if n := len(pending[0].Content); n > 2*maxPairs {
			t.Errorf("the decoder compared %d keys with each other", n/2)
		}
	}
}
