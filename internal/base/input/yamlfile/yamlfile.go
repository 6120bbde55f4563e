// Package yamlfile reads the YAML files that people write: config files and access policies.
// Its errors name the line and the cause, and never a value, which may be a secret.
package yamlfile

import (
	"errors"
	"fmt"
	"io"
	"sort"
	"strings"

	"go.yaml.in/yaml/v4"

	"holdfast/internal/base/lazyregexp"
)

// Parse returns the top node of the only document in text, or nil if it has none.
func Parse(text string) (*yaml.Node, error) {
	documents, err := decodeAll(text)
	switch {
	case err != nil:
		return nil, explain(text, err)
	case len(documents) == 0:
		return nil, nil
	case len(documents) > 1:
		return nil, fmt.Errorf("line %d: the file has several YAML documents: want one", documents[1].Line)
	}
	return documents[0], nil
}

// linePrefix matches a line up to its value. Text copied from a web page has
// no-break spaces there, which YAML does not treat as white space.
var linePrefix = lazyregexp.New(`(?m)^[ \x{a0}]*(-[ \x{a0}]+)?([\w-]+:[ \x{a0}])?`)

// Settings returns the keys and values of a config file, alternating.
func Settings(text string) ([]*yaml.Node, error) {
	top, err := Parse(linePrefix().ReplaceAllStringFunc(text, strings.NewReplacer("\u00a0", " ").Replace))
	switch {
	case top == nil:
		return nil, err
	case top.Kind != yaml.MappingNode:
		return nil, fmt.Errorf("line %d: want a mapping of settings, such as 'listen: 127.0.0.1:7433'", top.Line)
	}
	return top.Content, nil
}

// decodeAll returns the top nodes of the documents that are not empty.
func decodeAll(text string) (documents []*yaml.Node, err error) {
	for d := yaml.NewDecoder(strings.NewReader(text)); ; {
		var document yaml.Node
		err := d.Decode(&document)
		if errors.Is(err, io.EOF) {
			return documents, nil
		}
		if err != nil {
			return nil, err
		}
		if top := document.Content[0]; top.Tag != "!!null" {
			documents = append(documents, top)
		}
	}
}

// faultyLine returns the index of the first line up to which the text fails as the whole does.
// The parser itself names the start of the enclosing block, or the place where it has given up.
func faultyLine(lines []string) int {
	failure := func(count int) string {
		_, err := decodeAll(strings.Join(lines[:count], ""))
		if e, ok := errors.AsType[*yaml.LoadError](err); ok {
			return fmt.Sprint(e.ContextMark.Line, e.Message)
		}
		return fmt.Sprint(err)
	}
	whole := failure(len(lines))
	return sort.Search(len(lines)-1, func(i int) bool { return failure(i+1) == whole })
}
