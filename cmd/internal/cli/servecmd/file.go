package servecmd

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/pflag"
	"go.yaml.in/yaml/v4"

	"holdfast/cmd/internal/cli/flags"
	"holdfast/internal/base/input"
	"holdfast/internal/base/input/yamlfile"
)

const maxConfigBytes = 1 << 20

// configDirVariable expands to the config file's directory in that file's paths.
const configDirVariable = "CONFIG_DIR"

// layerFile sets the remaining flags from a YAML mapping of flag names to values.
// Unknown and repeated keys are errors, so that no setting is silently ignored.
func layerFile(fs *pflag.FlagSet, path string, env input.Lookup) error {
	pairs, err := readMapping(path)
	if err != nil {
		return err
	}
	dir, err := filepath.Abs(filepath.Dir(path))
	if err != nil {
		return err
	}
	lookup := func(name string) (string, bool) {
		if name == configDirVariable {
			return dir, true
		}
		return env(name)
	}
	seen := map[*pflag.Flag]int{}
	for i := 0; i < len(pairs); i += 2 {
		key := pairs[i]
		f, err := flagForKey(fs, key.Value)
		switch {
		case err != nil:
		case seen[f] != 0:
			err = fmt.Errorf("key %q is already set on line %d", f.Name, seen[f])
		default:
			seen[f], err = key.Line, setFromFile(f, pairs[i+1], dir, lookup)
		}
		if err != nil {
			return fmt.Errorf("config file %s, line %d: %w", path, key.Line, err)
		}
	}
	return nil
}

func flagForKey(fs *pflag.FlagSet, key string) (found *pflag.Flag, err error) {
	folded, advice := input.Fold(key), "the keys are the flag names in 'holdfast serve --help'"
	fs.VisitAll(func(f *pflag.Flag) {
		switch {
		case f.Name == "config" || f.Name == "help" || f.Name == "check":
		case input.Fold(f.Name) == folded:
			found = f
		case input.Similar(folded, f.Name):
			advice = fmt.Sprintf("did you mean %q?", f.Name)
		}
	})
	if found == nil {
		return nil, fmt.Errorf("unknown key %s; %s", input.Quote(key), advice)
	}
	return found, nil
}

func setFromFile(f *pflag.Flag, node *yaml.Node, dir string, lookup input.Lookup) error {
	text, err := flagText(f, node)
	if err != nil {
		return fmt.Errorf("key %q %w", f.Name, err)
	}
	if f.Changed && f.Name == "cert" && isClientCertificate(f.Value.String()) {
		return errors.New("HOLDFAST_CERT or --cert overrides this key with a client certificate; start the server without the client's settings: unset HOLDFAST_CA HOLDFAST_CERT HOLDFAST_KEY")
	}
	if f.Changed {
		// Otherwise a broken file would only show when the override is removed.
		err = flags.Validate(f, text, lookup)
	} else if err = flags.Set(f, text, lookup); err == nil && flags.IsPath(f) {
		err = checkRelative(f.Value.String(), dir)
	}
	if err != nil {
		return fmt.Errorf("invalid value %s for %s: %w", flags.Quote(f, text), f.Name, err)
	}
	f.Changed = true
	return nil
}

// checkRelative refuses a relative path that exists only next to the config file.
// For the data directory, going on would start an empty service.
func checkRelative(path, configDir string) error {
	if _, err := os.Stat(path); err == nil || filepath.IsAbs(path) {
		return nil
	}
	if _, err := os.Stat(filepath.Join(configDir, path)); err != nil {
		return nil
	}
	return fmt.Errorf("relative paths start at the working directory, but this one exists only next to the config file: write ${%s}/%s or an absolute path", configDirVariable, filepath.Clean(path))
}

// flagText converts a YAML value to the text that the flag would have on the
// command line. Its errors complete a sentence that starts with the key.
func flagText(f *pflag.Flag, node *yaml.Node) (string, error) {
	if node.Kind == yaml.ScalarNode || node.Kind == yaml.AliasNode {
		return scalarText(node)
	}
	if aliasedBytes(node) > maxConfigBytes {
		return "", fmt.Errorf("has aliases that expand to more than %d bytes", maxConfigBytes)
	}
	nodes := node.Content
	if node.Kind == yaml.MappingNode {
		nodes = []*yaml.Node{node}
	}
	var items []string
	for _, n := range nodes {
		if n.Kind == yaml.MappingNode && f.Name == "initial-cluster" {
			for i := 0; i < len(n.Content); i += 2 {
				addr, err := scalarText(n.Content[i+1])
				if err != nil {
					return "", err
				}
				items = append(items, n.Content[i].Value+"="+addr)
			}
			continue
		}
		item, err := scalarText(n)
		if err != nil {
			return "", err
		}
		if strings.Contains(strings.TrimSuffix(item, ","), ",") {
			return "", fmt.Errorf("has a comma inside the list item %s: write one value per item", flags.Quote(f, item))
		}
		items = append(items, item)
	}
	switch {
	case len(items) == 0:
		return "", errNoValue
	case len(items) > 1 && !flags.IsList(f):
		return "", fmt.Errorf("takes one value, but has a list of %d", len(items))
	}
	return strings.Join(items, ","), nil
}

// aliasedBytes returns the length of the plain values that the aliases in node stand for.
func aliasedBytes(node *yaml.Node) (n int) {
	if node.Kind == yaml.AliasNode {
		return len(node.Alias.Value)
	}
	for _, child := range node.Content {
		n += aliasedBytes(child)
	}
	return n
}

var errNoValue = errors.New("has no value: set one or remove the key")

func scalarText(node *yaml.Node) (string, error) {
	if node.Kind == yaml.AliasNode {
		node = node.Alias
	}
	switch {
	case node.Kind != yaml.ScalarNode:
		return "", errors.New("has a mapping or a nested list where a plain value is expected")
	case node.Tag == "!!null" || node.Value == "":
		return "", errNoValue
	}
	return node.Value, nil
}

// readMapping returns the keys and values of the file's mapping, alternating.
func readMapping(path string) (pairs []*yaml.Node, err error) {
	text, err := input.ReadText(path, maxConfigBytes)
	if err != nil {
		return nil, fmt.Errorf("config file: %w", err)
	}
	pairs, err = yamlfile.Settings(text)
	if err != nil {
		return nil, fmt.Errorf("config file %s, %w", path, err)
	}
	return pairs, nil
}
