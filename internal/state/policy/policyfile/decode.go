package policyfile

import (
	"errors"
	"fmt"
	"io"
	"strings"

	"go.yaml.in/yaml/v4"

	"holdfast/internal/base/input/yamlfile"
	"holdfast/internal/base/lazyregexp"
)

func decode(text string) (f file, l layout, err error) {
	if len(text) > MaxBytes {
		return f, l, fmt.Errorf("the policy has %d bytes: want at most %d", len(text), MaxBytes)
	}
	top, err := yamlfile.Parse(text)
	if err != nil {
		return f, l, err
	}
	if top == nil {
		return f, l, errors.New("the policy is empty: want roles and identities")
	}
	// Only a decoder of text refuses unknown fields.
	d := yaml.NewDecoder(strings.NewReader(text))
	d.KnownFields(true)
	for err == nil {
		err = d.Decode(&boundedFile{&f}) // all documents but one are empty
	}
	if !errors.Is(err, io.EOF) {
		return f, l, yamlfile.WithStrayText(text, explain(err))
	}
	l, err = readLayout(top)
	return f, l, err
}

var (
	wrongType    = lazyregexp.New(`(?s)cannot construct .* into (\S+)$`)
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
	if strings.Contains(err.Error(), "` as a !!") {
		return errors.New("a value does not fit its YAML tag: remove the word that starts with !! before it")
	}
	types, ok := errors.AsType[*yaml.LoadErrors](err)
	if !ok {
		if strings.Contains(err.Error(), "anchor") {
			return errors.New("invalid YAML alias: put a value that starts with * or & in quotes")
		}
		return fmt.Errorf("%.200s", yamlfile.Problem(err))
	}
	first := types.Errors[0].Message
	line := fmt.Sprint("line ", types.Errors[0].Mark.Line)
	if m := unknownField().FindStringSubmatch(first); m != nil {
		return fmt.Errorf("%s: unknown field %.16q: the fields here are %s", line, m[1], wanted[m[2]])
	}
	if strings.HasSuffix(first, "!!map into string") {
		return fmt.Errorf("%s: want a single value: put one that has a colon or a brace in quotes", line)
	}
	if m := wrongType().FindStringSubmatch(first); m != nil {
		if want, ok := wanted[m[1]]; ok {
			return fmt.Errorf("%s: want %s", line, want)
		}
		return fmt.Errorf("%s: want a mapping with names as keys", line)
	}
	return fmt.Errorf("%s: %.190s", line, first)
}

// layout is what decoding loses: how values were written.
type layout struct {
	quotedItems map[string]bool // list items in quotes, which are meant literally
	singles     map[string]bool // values that stand alone instead of in a list
}

// readLayout refuses custom tags, which decoding would drop: "!secret name" would become "name".
func readLayout(top *yaml.Node) (layout, error) {
	l := layout{map[string]bool{}, map[string]bool{}}
	document := &yaml.Node{Content: []*yaml.Node{top}}
	for pending := []*yaml.Node{document}; len(pending) > 0; pending = pending[1:] {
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
	return l, nil
}
