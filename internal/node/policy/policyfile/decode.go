package policyfile

import (
	"errors"
	"fmt"
	"io"
	"strings"

	"go.yaml.in/yaml/v3"

	"holdfast/internal/lazyregexp"
)

func decode(text string) (f file, err error) {
	if len(text) > MaxBytes {
		return f, fmt.Errorf("the policy has %d bytes: want at most %d", len(text), MaxBytes)
	}
	d := yaml.NewDecoder(strings.NewReader(text))
	d.KnownFields(true)
	switch err := d.Decode(&boundedFile{&f}); {
	case errors.Is(err, io.EOF):
		return f, errors.New("the policy is empty: want roles and identities")
	case err != nil:
		return f, withStrayText(text, explain(err))
	case !errors.Is(d.Decode(new(yaml.Node)), io.EOF):
		return f, errors.New("the policy has several YAML documents: want one")
	}
	return f, nil
}

var (
	wrongType    = lazyregexp.New(`(?s)cannot unmarshal .* into (\S+)$`)
	unknownField = lazyregexp.New(`(?s)field ([A-Za-z_-]*).* not found in type (\S+)$`)
	wanted       = map[string]string{
		"policyfile.file": "roles and identities, and optionally renewal-grace and login-ttl", "policyfile.rule": "allow, locks and keys",
		"policyfile.identity": "roles, certificates, tokens, password, passwords, former-names and quotas",
		"[]policyfile.rule":   "a list of rules, each starting with '- allow:'", "[]string": "a list",
		"string": "a single value", "policyfile.quotaText": "a single value",
	}
)

// explain rewrites a YAML error without Go types, and without values, which may be secrets.
func explain(err error) error {
	types, ok := errors.AsType[*yaml.TypeError](err)
	if !ok {
		if strings.Contains(err.Error(), "alphabetic or numeric") {
			return fmt.Errorf(`%w (write "*" in quotes)`, err)
		}
		if strings.Contains(err.Error(), "anchor") {
			return errors.New("invalid YAML alias: put a value that starts with * or & in quotes")
		}
		return fmt.Errorf("%.200s", err)
	}
	first := types.Errors[0]
	line, _, _ := strings.Cut(first, ":")
	if m := unknownField().FindStringSubmatch(first); m != nil {
		return fmt.Errorf("%s: unknown field %.16q: the fields here are %s", line, m[1], wanted[m[2]])
	}
	if m := wrongType().FindStringSubmatch(first); m != nil {
		if want, ok := wanted[m[1]]; ok {
			return fmt.Errorf("%s: want %s", line, want)
		}
		return fmt.Errorf("%s: want a mapping with names as keys", line)
	}
	return fmt.Errorf("%.200s", first)
}

// strayText is what editors, chats and web pages leave in a copied file.
var strayText = []struct {
	pattern lazyregexp.Regexp
	cause   string
}{
	{lazyregexp.New("^\\s*(```|~~~)"), "a Markdown code fence is not YAML: delete the fence lines"},
	{lazyregexp.New(`^[ -]*\t\s*[^#\s]`), "the line is indented with a tab, which YAML forbids: use spaces"},
	{lazyregexp.New(`^[^#]*[^\P{Zs} ]`), "the line has a non-breaking or other special space: replace it with an ordinary space"},
	{lazyregexp.New(`^[^#]*\p{Cf}|[^\P{Cc}\t\r\n]`), "the line has an invisible character: type the line again"},
	{lazyregexp.New(`^[^#]*[“”‘’]`), `the line has typographic quotes: use plain ones (")`},
	{lazyregexp.New(`^\s*[–—•]`), "the list item starts with a dash or bullet: use a hyphen (-)"},
	{lazyregexp.New(`^(<{7}|={7}|>{7})`), "the line marks a merge conflict: resolve it"},
	{lazyregexp.New(`^\s*(\$ )?cat\s.*<<|^EOF\s*$`), "the line belongs to a shell command: keep only the lines between <<EOF and EOF"},
}

// withStrayText returns the likely cause of a decoding error, or else the error.
func withStrayText(text string, err error) error {
	for i, line := range strings.Split(text, "\n") {
		for _, stray := range strayText {
			if stray.pattern().MatchString(line) {
				return fmt.Errorf("line %d: %s (%w)", i+1, stray.cause, err)
			}
		}
	}
	return err
}

// layout is what decoding loses: how values were written.
type layout struct {
	quotedItems map[string]bool // list items in quotes, which are meant literally
	singles     map[string]bool // values that stand alone instead of in a list
}

// readLayout refuses custom tags, which decoding would drop: "!secret name" would become "name".
func readLayout(text string) (layout, error) {
	l := layout{map[string]bool{}, map[string]bool{}}
	var root yaml.Node
	err := yaml.Unmarshal([]byte(text), &root)
	for pending := []*yaml.Node{&root}; err == nil && len(pending) > 0; pending = pending[1:] {
		parent := pending[0]
		for i, n := range parent.Content {
			switch pending = append(pending, n); {
			case n.Style&yaml.TaggedStyle != 0 && !strings.HasPrefix(n.Tag, "!!"):
				return l, fmt.Errorf("line %d: a value that starts with ! is a YAML tag, and tags are not resolved: insert the value itself, in quotes if the ! is part of it", n.Line)
			case parent.Kind == yaml.SequenceNode && n.Style&(yaml.SingleQuotedStyle|yaml.DoubleQuotedStyle) != 0:
				l.quotedItems[n.Value] = true
			case parent.Kind == yaml.MappingNode && i%2 == 1:
				l.singles[n.Value] = true
			}
		}
	}
	return l, err
}
