// Package table lists the planted bugs, as edits of the source. They are in the text files
// of this directory. An entry looks like this:
//
//	bug   B10-from-answer: the client's lease counts from the answer's arrival
//	in    internal/client/watchdog/settle.go settleKeepalive
//	-     m.good = c.sent
//	+     m.good = now.At
//
// The first word of a line says what follows it:
//
//	bug    The name, which starts with the rule that the bug breaks, and a description.
//	test   The directory and name of a test that must fail. By default, the simulator must.
//	in     The file and function of an edit. A bug may have several edits.
//	-      The statement or boolean expression to replace. It must not declare a variable.
//	after  Instead of "-": the statement after which to add code.
//	+      A line of new code. Without "-" or "after", it goes at the start of the function.
//	#      A comment.
//
// The text of "-" or "after" must occur exactly once in its function. New code can use only
// the packages that its file imports. To try an entry, run make sim-planted BUG=NAME.
//
// If "in" names no function, the bug edits the text of any file, such as embedded SQL or Lua.
// "-" is then any text that occurs once in the file, and the test may be an integration test
// or one of its subtests. A bug in the folder clients is tried in a copy of the repository.
package table

import (
	"embed"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"
)

//go:embed *.txt
var files embed.FS

// A Bug removes or weakens one rule.
type Bug struct {
	Name, Description string
	// TestDir and Test name the test that catches the bug. They are empty if the simulator does.
	TestDir, Test string
	Edits         []Edit
}

// An Edit changes one place in a function.
type Edit struct {
	File, Func string
	Original   string // empty for the start of the function
	After      bool   // New follows Original instead of replacing it
	New        []string
}

// Load returns all bugs.
func Load() ([]Bug, error) { return load(files) }

func load(dir fs.FS) ([]Bug, error) {
	names, err := fs.Glob(dir, "*.txt")
	if err != nil {
		return nil, err
	}
	var bugs list
	for _, name := range names {
		text, err := fs.ReadFile(dir, name)
		if err != nil {
			return nil, err
		}
		for i, line := range strings.Split(string(text), "\n") {
			if err := bugs.addLine(cutWord(line)); err != nil {
				return nil, fmt.Errorf("%s:%d: %w", name, i+1, err)
			}
		}
	}
	for _, b := range bugs {
		if b.Description == "" || len(b.Edits) == 0 {
			return nil, fmt.Errorf("bug %s needs a description and an edit", b.Name)
		}
	}
	return bugs, nil
}

func cutWord(text string) (word, rest string) {
	word, rest, _ = strings.Cut(strings.TrimSpace(text), " ")
	return word, strings.TrimSpace(rest)
}

type list []Bug

func (l *list) addLine(keyword, text string) error {
	switch {
	case keyword == "" || keyword == "#":
	case keyword == "bug":
		name, description, _ := strings.Cut(text, ": ")
		if slices.ContainsFunc(*l, func(b Bug) bool { return b.Name == name }) {
			return fmt.Errorf("bug %s is listed twice", name)
		}
		*l = append(*l, Bug{Name: name, Description: description})
	case len(*l) == 0:
		return errors.New(`want a "bug" line first`)
	default:
		return (*l)[len(*l)-1].addLine(keyword, text)
	}
	return nil
}

func (b *Bug) addLine(keyword, text string) error {
	switch {
	case keyword == "test":
		b.TestDir, b.Test = cutWord(text)
		if b.Test == "" {
			return errors.New("want a directory and the name of a test")
		}
	case keyword == "in":
		file, function := cutWord(text)
		b.Edits = append(b.Edits, Edit{File: file, Func: function})
	case len(b.Edits) == 0:
		return errors.New(`want an "in" line first`)
	default:
		return b.Edits[len(b.Edits)-1].addLine(keyword, text)
	}
	return nil
}

func (e *Edit) addLine(keyword, text string) error {
	switch keyword {
	case "+":
		e.New = append(e.New, text)
	case "-", "after":
		if e.Original != "" || e.New != nil {
			return errors.New(`each edit needs its own "in" line`)
		}
		e.Original = text
		e.After = keyword == "after"
	default:
		return fmt.Errorf("unknown keyword %q", keyword)
	}
	return nil
}
