package yamlfile

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"

	"go.yaml.in/yaml/v4"

	"holdfast/internal/base/lazyregexp"
)

// A mistake is a cause that a line, or a message of the parser, shows.
type mistake struct {
	pattern lazyregexp.Regexp
	cause   string
}

// strayText is what editors, chats and web pages leave in a copied file.
var strayText = []mistake{
	{lazyregexp.New("^\\s*(```|~~~)"), "a Markdown code fence is not YAML: delete the fence lines"},
	{lazyregexp.New(`^[ -]*\t\s*[^#\s]`), "the line is indented with a tab, which YAML forbids: use spaces"},
	{lazyregexp.New(`^[^#]*[^\P{Zs} ]`), "the line has a non-breaking or other special space: replace it with an ordinary space"},
	{lazyregexp.New(`^[^#]*\p{Cf}|[^\P{Cc}\t\r\n]`), "the line has an invisible character: type the line again"},
	{lazyregexp.New(`^[^#]*[“”‘’]`), `the line has typographic quotes: use plain ones (")`},
	{lazyregexp.New(`^\s*[–—•]`), "the list item starts with a dash or bullet: use a hyphen (-)"},
	{lazyregexp.New(`^(<{7}|={7}|>{7})`), "the line marks a merge conflict: resolve it"},
	{lazyregexp.New(`^\s*(\$ )?cat\s.*<<|^EOF\s*$`), "the line belongs to a shell command: keep only the lines between <<EOF and EOF"},
}

// syntax lists what is a mistake only in a line that the parser refuses.
var syntax = []mistake{
	{lazyregexp.New(`^[^#"']*\[[[:xdigit:].]*:[[:xdigit:]:.]*(%[\w.-]+)?\]`), `YAML reads brackets as a list: put an IPv6 address in quotes, as in "[::1]:7433"`},
	{lazyregexp.New(`^\s*(export )?[\w-]+\s*=`), "YAML has no = between a key and its value: write key: value"},
	{lazyregexp.New(`^\s*[\w-]+:[^\s:][^ ]*\s*$`), "the colon after a key needs a space: write key: value"},
	{lazyregexp.New(`^[^#"']*\{[{%]`), "the line has a template's placeholder: render the template first"},
}

// problems translates the parser's messages.
var problems = []mistake{
	{lazyregexp.New(`alphabetic or numeric|anchor`), `invalid YAML alias: put a value that starts with * or & in quotes (write "*" in quotes)`},
	{lazyregexp.New(`cannot start any token`), "a value that starts with @, % or ` needs quotes"},
	{lazyregexp.New(`escape|hexdecimal`), "a backslash in double quotes starts an escape: use single quotes"},
	{lazyregexp.New(`unexpected end of stream|unexpected document indicator`), "a quote is not closed"},
	{lazyregexp.New(`expected ',' or|expected node content`), "a bracket or brace is not closed, or an item in it needs a comma or quotes"},
	{lazyregexp.New(`mapping values are not allowed`), `the line is indented too far or follows one without a key, or its value has ": " and needs quotes`},
	{lazyregexp.New(`expected ':'`), "want key: value, or # before a comment"},
	{lazyregexp.New(`expected key|expected '-'|document start`), "the line is not indented like the others of its block, or has text after a closing quote or bracket"},
}

// Problem returns the message of one of the library's errors, without its position.
func Problem(err error) string {
	if e, ok := errors.AsType[*yaml.LoadError](err); ok {
		return e.Message
	}
	return err.Error()
}

func match(mistakes []mistake, text string) (cause string) {
	for _, m := range mistakes {
		if m.pattern().MatchString(text) {
			return m.cause
		}
	}
	return ""
}

// explain returns the line and the cause of a syntax error.
func explain(text string, err error) error {
	lines := slices.Collect(strings.Lines(text))
	if i := slices.IndexFunc(lines, func(line string) bool { return !utf8.ValidString(line) }); i >= 0 {
		return fmt.Errorf("line %d: the text is not UTF-8, but perhaps Windows-1252 or Latin-1: save the file as UTF-8", i+1)
	}
	faulty := faultyLine(lines)
	// The parser takes a stray line for the start of a value, and fails at the next key.
	for _, i := range []int{faulty, previousContent(lines, faulty)} {
		if cause := match(strayText, lines[i]); cause != "" {
			return fmt.Errorf("line %d: %s", i+1, cause)
		}
	}
	if cause := match(syntax, lines[faulty]); cause != "" {
		return fmt.Errorf("line %d: %s", faulty+1, cause)
	}
	problem := Problem(err)
	previous := previousContent(lines, faulty)
	if cause := match(syntax, lines[previous]); cause != "" && strings.HasPrefix(problem, "mapping values") {
		return fmt.Errorf("line %d: %s", previous+1, cause)
	}
	if cause := match(problems, problem); cause != "" {
		problem = cause
	}
	return fmt.Errorf("line %d: %.200s", faulty+1, problem)
}

// previousContent returns the last line before i that is neither blank nor a comment, or else i.
func previousContent(lines []string, i int) int {
	for j, line := range slices.Backward(lines[:i]) {
		if content := strings.TrimLeft(line, " \r\n"); content != "" && content[0] != '#' {
			return j
		}
	}
	return i
}

// WithStrayText adds the likely cause, if there is one, to an error about what text contains.
func WithStrayText(text string, err error) error {
	for i, line := range strings.Split(text, "\n") {
		if cause := match(strayText, line); cause != "" {
			return fmt.Errorf("line %d: %s (%w)", i+1, cause, err)
		}
	}
	return err
}
