package flags

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/pflag"
	"golang.org/x/text/unicode/norm"

	"holdfast/cmd/internal/cli/exit"
	"holdfast/internal/base/input"
	"holdfast/internal/base/input/pgaddr"
)

// A kind selects how the text of a flag is normalized.
type kind int

const (
	verbatim kind = iota // the user's own text, or a value that parses itself
	word
	path
	secretPath // of a file with a secret, which may be given in its place by mistake
	place      // a path, a URL or a DSN
	marksPlace // a place, or a PostgreSQL address in any form
	gateSpec
	prefix
	address
	addressList
	pathList
	hostList
	nameList
)

// kindByPlaceholder derives the kind from the placeholder that the help shows, so
// that a new flag behaves as its help says.
var kindByPlaceholder = map[string]kind{
	"file": path, "directory": path, "socket": path, "file,…": pathList,
	"host:port": address, "host:port,…": addressList, "name=host:port,…": addressList,
	"host,…": hostList, "prefix": prefix,
	"url": word, "address": word, "token": word, "n": word, "revision": word, "domain": word,
}

// kindByName lists the flags whose placeholder does not tell their kind.
var kindByName = map[string]kind{
	"server": verbatim, // parsed by package remote, where https turns TLS on
	"dsn":    word, "endpoint": word, "sequencer": word, "name": word,
	"path": place, "marks": marksPlace, "sequencer-keys": place, "arm": gateSpec,
	"auth-token-file": secretPath, "operator-token-file": secretPath, "report-token-file": secretPath, "arm-header-file": secretPath,
}

func kindOf(f *pflag.Flag) kind {
	if k, ok := kindByName[f.Name]; ok {
		return k
	}
	placeholder, _ := pflag.UnquoteUsage(f)
	k := kindByPlaceholder[strings.ToLower(placeholder)]
	if k == verbatim && strings.HasSuffix(placeholder, ",…") {
		return nameList
	}
	return k
}

// IsList reports whether f takes a comma-separated list.
func IsList(f *pflag.Flag) bool {
	return slices.Contains([]kind{addressList, pathList, hostList, nameList}, kindOf(f))
}

// IsPath reports whether f names a file or a directory.
func IsPath(f *pflag.Flag) bool {
	return slices.Contains([]kind{path, secretPath, place, marksPlace}, kindOf(f))
}

// Quote formats a value of f for an error message.
func Quote(f *pflag.Flag, text string) string {
	if kindOf(f) == secretPath && input.MayBeSecret(text) {
		return input.NotShown
	}
	return input.Quote(text)
}

func (k kind) normalize(text string, lookup input.Lookup) (_ string, transport input.Transport, err error) {
	if text == "" {
		return "", transport, nil
	}
	items := []string{text}
	switch k {
	case word:
		items[0] = input.Clean(text)
	case prefix:
		items[0] = norm.NFC.String(text)
	case path:
		items[0], err = input.Path(text, lookup)
	case secretPath:
		items[0], err = input.SecretPath(text, lookup)
	case marksPlace:
		items[0] = input.Clean(text)
		if !pgaddr.IsNoPath(items[0]) {
			items[0], err = normalizePlace(text, lookup)
		}
	case place:
		items[0], err = normalizePlace(text, lookup)
	case gateSpec:
		items[0], err = normalizeGateSpec(text, lookup)
	case address:
		items[0], transport, err = input.Address(text)
	case addressList:
		items, transport, err = input.Addresses(text)
	case pathList:
		items, err = normalizePaths(text, lookup)
	case hostList:
		items = input.Fields(text)
	case nameList:
		items = input.List(text)
	}
	if text = strings.Join(items, ","); text == "" && err == nil {
		err = errors.New("the value is blank")
	}
	return text, transport, err
}

func normalizePlace(text string, lookup input.Lookup) (string, error) {
	if strings.Contains(text, "://") {
		return input.Clean(text), nil
	}
	return input.Path(text, lookup)
}

// normalizeGateSpec reads KIND=PLACE. Only paths are expanded, because the password
// in a DSN may contain "$".
func normalizeGateSpec(text string, lookup input.Lookup) (string, error) {
	name, at, _ := strings.Cut(text, "=")
	switch name = strings.ToLower(input.Trim(name)); name {
	case "file", "sqlite", "http":
		at, err := normalizePlace(at, lookup)
		return name + "=" + at, err
	}
	return name + "=" + input.Clean(at), nil
}

func normalizePaths(text string, lookup input.Lookup) (paths []string, err error) {
	if strings.HasPrefix(input.Clean(text), ",") { // order matters: the first key signs
		return nil, errors.New("the first file name is empty")
	}
	paths = input.List(text)
	for i := range paths {
		if paths[i], err = input.Path(paths[i], lookup); err != nil {
			return nil, err
		}
	}
	return paths, nil
}

// normalized passes command line values through Set, and notes those that replace another.
type normalized struct {
	pflag.Value
	flag *pflag.Flag
}

// replacedAnnotation marks a flag that has lost a value to a later one.
const replacedAnnotation = "holdfast-replaced"

func (n normalized) Set(text string) error {
	before := n.String()
	if err := Set(n.flag, text, input.LookupEnv); err != nil {
		return err
	}
	if _, appends := n.Value.(pflag.SliceValue); !appends {
		delete(n.flag.Annotations, givenAnnotation)
		if n.flag.Changed && n.String() != before {
			n.flag.Annotations[replacedAnnotation] = nil
		}
	}
	n.flag.Annotations[givenAnnotation] = append(n.flag.Annotations[givenAnnotation], text)
	return nil
}

// givenAnnotation has the values of a flag before they were normalized.
const givenAnnotation = "holdfast-given"

// Given returns the arguments that set f in another process as the command line has set it here. A
// value is never normalized twice, which could expand a "$" in the name of a file.
func Given(f *pflag.Flag) (args []string) {
	for _, text := range f.Annotations[givenAnnotation] {
		args = append(args, "--"+f.Name+"="+text)
	}
	return args
}

func rawValue(f *pflag.Flag) pflag.Value {
	if n, ok := f.Value.(normalized); ok {
		return n.Value
	}
	return f.Value
}

// transportAnnotation records the scheme that was removed from an address.
const transportAnnotation = "holdfast-transport"

// Set normalizes text and sets f to it. Values from every source pass through it.
func Set(f *pflag.Flag, text string, lookup input.Lookup) error {
	const maxBytes = 16 << 10
	k := kindOf(f)
	if k != verbatim && len(text) > maxBytes {
		return fmt.Errorf("the value is longer than %d bytes", maxBytes)
	}
	text, transport, err := k.normalize(text, lookup)
	if err != nil {
		return err
	}
	if f.Annotations == nil {
		f.Annotations = map[string][]string{}
	}
	f.Annotations[transportAnnotation] = []string{string(transport)}
	return rawValue(f).Set(text)
}

// Validate checks text as a value for f, which has been set and keeps its value.
func Validate(f *pflag.Flag, text string, lookup input.Lookup) error {
	if f.Value.Type() == "string" {
		return nil
	}
	old, annotations := cmp.Or(f.Value.String(), "0"), maps.Clone(f.Annotations) // a zero duration prints as ""
	if err := Set(f, text, lookup); err != nil {
		return err
	}
	f.Annotations = annotations
	return rawValue(f).Set(old)
}

// tlsFlags maps an address flag to the flag that turns TLS on for it.
var tlsFlags = map[string]string{
	"listen": "cert", "advertise": "cert", "etcd-listen": "cert", "etcd-advertise": "cert", "report-to": "report-ca",
	"peer-listen": "peer-cert", "peer-advertise": "peer-cert", "initial-cluster": "peer-cert", "join": "peer-cert", "siblings": "peer-cert",
}

// CheckSchemes refuses an address whose URL scheme contradicts the TLS settings.
func CheckSchemes(fs *pflag.FlagSet) (err error) {
	fs.VisitAll(func(f *pflag.Flag) {
		transport := input.Transport(strings.Join(f.Annotations[transportAnnotation], ""))
		tls := fs.Lookup(tlsFlags[f.Name])
		switch secure := tls != nil && tls.Value.String() != ""; {
		case transport == input.TLS && tls == nil:
			err = exit.Usagef("--%s is an https URL, but this flag cannot turn TLS on: want host:port", f.Name)
		case transport == input.TLS && !secure:
			err = exit.Usagef("--%s is an https URL, but TLS is not configured: set --%s", f.Name, tls.Name)
		case transport == input.Plaintext && secure:
			err = exit.Usagef("--%s is an http URL, but --%s turns TLS on: use https, or host:port", f.Name, tls.Name)
		}
	})
	return err
}
