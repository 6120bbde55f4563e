//go:build integration && linux

package conformance

import (
	"bytes"
	"encoding/json"
	"errors"
	"flag"
	"os"
	"slices"
	"strings"
	"testing"

	"holdfast"
)

const vectorFile = "testdata/vectors.json"

var update = flag.Bool("update", false, "rewrite "+vectorFile)

// vectors are results of the Go client and the server that every client must reproduce.
type vectors struct {
	// Names are valid lock names, in the order in which a lock set acquires them.
	Names        []string    `json:"names"`
	InvalidNames []string    `json:"invalidNames"`
	Keys         []keyVector `json:"idempotencyKeys"`
}

type keyVector struct {
	Lock      string `json:"lock"`
	Operation string `json:"operation"`
	Key       string `json:"key"`
}

// candidateNames include U+FF5E and U+1F600, whose order differs in UTF-16, and names at
// the length limit, which counts bytes.
var candidateNames = []string{
	"a", "a/b", "a b", "a/..", "a/%2F", "a?b=c&d#e", `a"b'c\`, "B", "10", "9", "__proto__",
	"grün", "ключ", "鍵", "\uFF5E", "\U0001F600", "\uE000", "\U00010000",
	strings.Repeat("x", 512), strings.Repeat("é", 256),
	"", strings.Repeat("x", 513), strings.Repeat("é", 257), "a\x00", "a\n", "a\x7f", "a\u0085",
	"e\u0301", "a\u200B", "a\u202E", "a\u2028", "a\uFE0F", "a\u3164", "\uFEFFa",
}

func TestVectorFile(t *testing.T) {
	s := newStage(t, languages[0])
	s.use(shared, "")
	var v vectors
	for _, name := range slices.Sorted(slices.Values(candidateNames)) {
		g, err := s.rival.Locker().Acquire(s.ctx, name)
		if errors.Is(err, holdfast.ErrInvalid) {
			v.InvalidNames = append(v.InvalidNames, name)
			continue
		}
		check(t, err)
		operation := []string{"charge invoice 42", "grüße\n\U0001F600"}[len(v.Names)%2]
		v.Names = append(v.Names, name)
		v.Keys = append(v.Keys, keyVector{name, operation, must(g.IdempotencyKey(operation))(t)})
		check(t, g.Release(s.ctx))
	}
	text := append(must(json.MarshalIndent(v, "", "  "))(t), '\n')
	if *update {
		check(t, os.WriteFile(vectorFile, text, 0o644))
	}
	if !bytes.Equal(text, must(os.ReadFile(vectorFile))(t)) {
		t.Errorf("%s is out of date; run this test with -update", vectorFile)
	}
}

func readVectors(t *testing.T) (v vectors) {
	check(t, json.Unmarshal(must(os.ReadFile(vectorFile))(t), &v))
	return v
}

// followsVectors: the client accepts and refuses the same names as Go, and derives the
// same idempotency keys.
func followsVectors(s *stage) {
	v := readVectors(s.T)
	a := s.start(longTTL)
	for _, want := range v.Keys {
		g := a.hold(command{Lock: want.Lock})
		if got := g.call(command{Op: "check", Operation: want.Operation}, "checked"); got.Key != want.Key || g.token().Lock != want.Lock {
			s.Errorf("got %+v with token %v, want %+v", got, g.token(), want)
		}
		g.release()
	}
	for _, name := range v.InvalidNames {
		if e := a.beginExactly(command{Lock: name}).outcome(); e.Error != "Invalid" {
			s.Fatalf("%+q got %+v, want Invalid", name, e)
		}
	}
}
