//go:build integration

package main

import (
	"io"
	"regexp"
	"strings"
	"testing"
	"time"
)

// Every gate is measured, for a moment, and has its line.
func TestEachGateIsMeasured(t *testing.T) {
	bulkRows = 10
	var out strings.Builder
	if err := run(t.Context(), []string{"-time", "1ms"}, &out, io.Discard); err != nil {
		t.Fatal(err)
	}
	for _, k := range kinds {
		if !regexp.MustCompile(regexp.QuoteMeta(k.name) + `( +[0-9].*){7}\n`).MatchString(out.String()) {
			t.Errorf("there is no line for %s:\n%s", k.name, out.String())
		}
	}
}

func TestTable(t *testing.T) {
	some := func(of time.Duration) (s side) {
		for i := range 100 {
			s = append(s, of+time.Duration(i))
		}
		return s
	}
	var out strings.Builder
	if err := table(&out, []result{{"a thing", some(10 * time.Microsecond), some(25 * time.Microsecond)}}); err != nil {
		t.Fatal(err)
	}
	const want = `
  write to                           plain p50     p99  per second  guarded p50     p99  per second  ratio
  a thing                                 10µs  10.1µs       99507         25µs  25.1µs       39921   2.49
`
	if got := "\n" + out.String(); got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
}

func TestArguments(t *testing.T) {
	for _, args := range [][]string{{"extra"}, {"-time", "0s"}, {"-only", "tape"}} {
		if err := run(t.Context(), args, io.Discard, io.Discard); err == nil {
			t.Errorf("%q was taken", args)
		}
	}
}
