package output

import (
	"os/exec"
	"testing"
)

func TestShellQuote(t *testing.T) {
	t.Parallel()
	for in, want := range map[string]string{
		"plain/name-1.0": "plain/name-1.0", "": "''", "a b": "'a b'", "it's": `'it'\''s'`, "$(x)": "'$(x)'", "-x": "'-x'", "é": "'é'",
	} {
		if got := ShellQuote(in); got != want {
			t.Errorf("%q: got %s, want %s", in, got, want)
		}
	}
	// What cannot be seen is not printed, and yet reaches the command.
	for _, in := range []string{"a\u200bb", "\u202eab\\0101'%s", "-\u2028 $x"} {
		word := ShellQuote(in)
		if Printable(word) != word {
			t.Errorf("%q: %q is not printable", in, word)
		}
		for _, shell := range []string{"sh", "bash"} {
			if out, err := exec.Command(shell, "-c", "printf %s "+word).Output(); err != nil || string(out) != in {
				t.Errorf("%s makes %q of %s, want %q (%v)", shell, out, word, in, err)
			}
		}
	}
}

func TestPrintable(t *testing.T) {
	t.Parallel()
	if got := Printable("a\x1b[2Jb\u202ec"); got != `a\u001b[2Jb\u202ec` {
		t.Errorf("got %q", got)
	}
	for in, want := range map[string]string{
		"a\u200bb": `"a\u200bb"`, "a\u2028b": `"a\u2028b"`, "a\u202eb": `"a\u202eb"`, "a\u00a0b": `"a\u00a0b"`, "\U000e0041": `"\U000e0041"`,
		`a\u200bb`: `a\u200bb`, `"a\u200bb"`: `"\"a\\u200bb\""`, "plain é 日本": "plain é 日本",
	} {
		if got := Quote(in); got != want {
			t.Errorf("%q is shown as %s, want %s", in, got, want)
		}
	}
	// Such characters may stand in a label, as an emoji joined of several.
	if label := "\U0001f469\u200d\U0001f4bb"; Label(label) != label {
		t.Errorf("clean made %q of a label", Label(label))
	}
}

func TestPrintableLines(t *testing.T) {
	t.Parallel()
	if got, want := PrintableLines("failed:\n\tno\tanswer\x1b[2J\n\t\tx"), "failed:\n  no\\u0009answer\\u001b[2J\n    x"; got != want {
		t.Errorf("%q, want %q", got, want)
	}
}
