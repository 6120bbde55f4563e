package exampletest

import (
	"os"
	"regexp"
	"strings"
	"testing"

	"holdfast/internal/testkit/testutil"
)

var transcriptBlock = regexp.MustCompile("(?ms)^```(\\w*)\n(.*?)^```$")

// A Transcript is a shell block of a page, and the output that the page shows for it.
type Transcript struct {
	Script string
	Output string
}

// ReadTranscript returns the page's first sh block that contains marker, with the text block that
// must be the next one. The path is relative to the test's folder.
func ReadTranscript(t testing.TB, page, marker string) Transcript {
	t.Helper()
	blocks := transcriptBlock.FindAllStringSubmatch(string(testutil.Must(os.ReadFile(page))(t)), -1)
	for i, block := range blocks {
		if block[1] != "sh" || !strings.Contains(block[2], marker) {
			continue
		}
		if i+1 == len(blocks) || blocks[i+1][1] != "text" {
			t.Fatalf("%s shows no output for:\n%s", page, block[2])
		}
		return Transcript{Script: block[2], Output: blocks[i+1][2]}
	}
	t.Fatalf("%s has no sh block with %q", page, marker)
	return Transcript{}
}

// Matches reports whether got is the page's output. It ignores the width of columns, and whatever
// matches one of the patterns, which describe the parts that differ between runs.
func (tr Transcript) Matches(got string, varying ...string) bool {
	normalize := func(text string) string {
		for _, pattern := range varying {
			text = regexp.MustCompile(pattern).ReplaceAllString(text, "?")
		}
		var lines []string
		for line := range strings.Lines(strings.TrimSpace(text)) {
			lines = append(lines, strings.Join(strings.Fields(line), " "))
		}
		return strings.Join(lines, "\n")
	}
	return normalize(got) == normalize(tr.Output)
}

// Check fails the test unless got [Transcript.Matches] the page's output.
func (tr Transcript) Check(t testing.TB, got string, varying ...string) {
	t.Helper()
	if !tr.Matches(got, varying...) {
		t.Errorf("the example\n%sprinted\n%s\nbut the page shows\n%s", tr.Script, got, tr.Output)
	}
}
