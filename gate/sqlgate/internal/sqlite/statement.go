package sqlite

import (
	"fmt"
	"slices"
	"strings"

	"holdfast/gate/sqlgate/internal/core"
)

// A Stmt is one SQL statement that Do applies.
type Stmt struct {
	SQL  string
	Args []any
}

// tablePrefix begins the name of everything that a gate keeps in the database.
const tablePrefix = "holdfast_gate"

// checkSQL returns an error that wraps [ErrStatement] unless text is a single
// statement that begins with one of the allowed words. It reads text as SQLite
// does, and refuses what it would read otherwise.
func checkSQL(text string, own bool, allowed ...string) error {
	if at := strings.IndexByte(text, 0); at >= 0 {
		return fmt.Errorf("%w: there is a NUL byte at %d in %q", core.ErrStatement, at, core.Clip(text))
	}
	l := lexer{text: text}
	first := ""
	ended := false
	for {
		t, err := l.next()
		if err != nil {
			return fmt.Errorf("%w: %w: in %q", core.ErrStatement, err, core.Clip(text))
		}
		if t.kind == tokenEnd {
			break
		}
		if ended {
			return fmt.Errorf("%w: more than one statement in %q: give each its own Stmt (a trigger's body counts as statements)", core.ErrStatement, core.Clip(text))
		}
		switch {
		case t.kind == tokenSemicolon:
			ended = true
		case first == "":
			first = strings.ToUpper(t.text)
			if t.kind != tokenWord || !slices.Contains(allowed, first) {
				return fmt.Errorf("%w: %q begins with %q: want %s", core.ErrStatement, core.Clip(text), core.Clip(t.text), strings.Join(allowed, ", "))
			}
		case own && (t.kind == tokenWord || t.kind == tokenQuoted) && strings.HasPrefix(strings.ToLower(t.text), tablePrefix):
			return fmt.Errorf("%w: %q names %q, which belongs to the gate; if it is a value, pass it in Args", core.ErrStatement, core.Clip(text), core.Clip(t.text))
		}
	}
	if first == "" {
		return fmt.Errorf("%w: it is empty: want %s", core.ErrStatement, strings.Join(allowed, ", "))
	}
	return nil
}

type tokenKind uint8

const (
	tokenEnd       tokenKind = iota
	tokenWord                // keyword or plain identifier
	tokenQuoted              // string, or quoted identifier: SQLite lets one stand for the other
	tokenVariable            // ?, ?1, :a, @a, $a
	tokenSemicolon           // ;
	tokenOther               // any other byte
)

type token struct {
	kind tokenKind
	text string
}

// lexer splits a text into tokens where SQLite does (its tokenizer knows four
// kinds of quotes and two of comments).
type lexer struct {
	text string
	at   int
}

func (l *lexer) next() (token, error) {
	if err := l.skipBlank(); err != nil {
		return token{}, err
	}
	if l.at >= len(l.text) {
		return token{kind: tokenEnd}, nil
	}
	c := l.text[l.at]
	switch {
	case c == '\'' || c == '"' || c == '`':
		return l.quoted(c)
	case c == '[':
		end := strings.IndexByte(l.text[l.at:], ']')
		if end < 0 {
			return token{}, fmt.Errorf("unterminated [ identifier at byte %d", l.at)
		}
		t := token{tokenQuoted, l.text[l.at+1 : l.at+end]}
		l.at += end + 1
		return t, nil
	case c == ';':
		l.at++
		return token{tokenSemicolon, ";"}, nil
	case strings.IndexByte("?:@$#", c) >= 0:
		return l.variable()
	case core.IsWordByte(c):
		from := l.at
		for l.at < len(l.text) && core.IsWordByte(l.text[l.at]) {
			l.at++
		}
		return token{tokenWord, l.text[from:l.at]}, nil
	}
	l.at++
	return token{tokenOther, string(rune(c))}, nil
}

// byteOrderMark is a blank where a token could begin; within a word it is a
// letter like any other.
const byteOrderMark = "\ufeff"

func (l *lexer) skipBlank() error {
	for l.at < len(l.text) {
		rest := l.text[l.at:]
		switch {
		case strings.IndexByte(" \t\n\f\r", rest[0]) >= 0:
			l.at++
		case strings.HasPrefix(rest, byteOrderMark):
			l.at += len(byteOrderMark)
		case strings.HasPrefix(rest, "--"):
			end := strings.IndexByte(rest, '\n')
			if end < 0 {
				end = len(rest) - 1
			}
			l.at += end + 1
		case strings.HasPrefix(rest, "/*"):
			end := strings.Index(rest[2:], "*/")
			if end < 0 {
				return fmt.Errorf("unterminated comment at byte %d", l.at)
			}
			l.at += end + 4
		default:
			return nil
		}
	}
	return nil
}

// quoted reads a string or name in quotes; a doubled quote stands for one.
func (l *lexer) quoted(quote byte) (token, error) {
	var b strings.Builder
	from := l.at
	for l.at++; l.at < len(l.text); l.at++ {
		c := l.text[l.at]
		if c != quote {
			b.WriteByte(c)
			continue
		}
		l.at++
		if l.at >= len(l.text) || l.text[l.at] != quote {
			return token{tokenQuoted, b.String()}, nil
		}
		b.WriteByte(quote)
	}
	return token{}, fmt.Errorf("unterminated quote %c at byte %d", quote, from)
}

// variable reads a placeholder. The form $name::more(…) is refused: SQLite
// takes quotes and semicolons within its brackets for a part of the name.
func (l *lexer) variable() (token, error) {
	from := l.at
	numbered := l.text[from] == '?' // digits only, then the next token begins
	for l.at++; l.at < len(l.text); l.at++ {
		if c := l.text[l.at]; !core.IsWordByte(c) || (numbered && (c < '0' || c > '9')) {
			break
		}
	}
	if l.text[from] == '#' {
		return token{}, fmt.Errorf("unexpected # at byte %d", from)
	}
	if l.at < len(l.text) && !numbered && strings.IndexByte(":(", l.text[l.at]) >= 0 {
		return token{}, fmt.Errorf("the placeholder at byte %d is followed by %q: want ?, ?1, :name, @name or $name", from, l.text[l.at])
	}
	return token{tokenVariable, l.text[from:l.at]}, nil
}
