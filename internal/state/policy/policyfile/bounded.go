package policyfile

import (
	"fmt"
	"slices"

	"go.yaml.in/yaml/v4"
)

const (
	// maxExpandedBytes bounds a file with its aliases written out. It is far above the size of a
	// stored policy, because merges can override values.
	maxExpandedBytes = 8 * MaxBytes
	// maxPairs is the size of the largest mapping that the decoder gets.
	maxPairs = 64
)

// boundedFile decodes a file in time and memory that are proportional to its size. By itself, the
// decoder compares every two keys of a mapping, and keeps an error for every two equal ones.
type boundedFile struct{ file *file }

// UnmarshalYAML implements yaml's older interface, which alone passes on the check for unknown fields.
func (b *boundedFile) UnmarshalYAML(decode func(any) error) error {
	if err := decode(&preparer{anchored: map[*yaml.Node]int{}}); err != nil {
		return err
	}
	return decode(b.file)
}

// A preparer rewrites a document's nodes into equivalent ones that are cheap to decode.
type preparer struct {
	bytes    int                // so far, with aliases written out
	anchored map[*yaml.Node]int // the bytes of each anchor
}

// UnmarshalYAML implements [yaml.Unmarshaler].
func (p *preparer) UnmarshalYAML(n *yaml.Node) error {
	before := p.bytes
	p.bytes += 1 + len(n.Value) + p.anchored[n.Alias]
	if p.bytes > maxExpandedBytes {
		return fmt.Errorf("line %d: aliases expand the policy to more than %d bytes", n.Line, maxExpandedBytes)
	}
	for _, child := range n.Content {
		if err := p.UnmarshalYAML(child); err != nil {
			return err
		}
	}
	if n.Anchor != "" {
		p.anchored[n] = p.bytes - before
	}
	if n.Kind != yaml.MappingNode {
		return nil
	}
	if repeated := firstRepetition(n.Content); repeated != nil {
		n.Content = repeated // enough for the decoder's error
	} else if len(n.Content) > 2*maxPairs {
		n.Content = asMerge(n.Content)
	}
	return nil
}

// firstRepetition returns the first two pairs of a mapping that have the same key, or nil.
func firstRepetition(pairs []*yaml.Node) []*yaml.Node {
	type key struct {
		kind yaml.Kind
		text string
	}
	seen := map[key][]*yaml.Node{}
	for pair := range slices.Chunk(pairs, 2) {
		k := key{pair[0].Kind, pair[0].Value}
		if earlier := seen[k]; earlier != nil {
			return slices.Concat(earlier, pair)
		}
		seen[k] = pair
	}
	return nil
}

// asMerge rewrites a mapping's pairs as "<<: [{…}, {…}]", a merge of small mappings.
func asMerge(pairs []*yaml.Node) []*yaml.Node {
	var plain, merge []*yaml.Node
	for pair := range slices.Chunk(pairs, 2) {
		switch {
		case pair[0].Value != "<<":
			plain = append(plain, pair...)
		case pair[0].ShortTag() == "!!merge":
			merge = pair
		default:
			return pair // an invalid name, which a merge would drop instead of refusing it
		}
	}
	parts := &yaml.Node{Kind: yaml.SequenceNode}
	// The first value of a key wins, so the file's own merge comes last.
	for part := range slices.Chunk(append(plain, merge...), 2*maxPairs) {
		parts.Content = append(parts.Content, &yaml.Node{Kind: yaml.MappingNode, Content: part})
	}
	return []*yaml.Node{{Kind: yaml.ScalarNode, Tag: "!!merge", Value: "<<"}, parts}
}
