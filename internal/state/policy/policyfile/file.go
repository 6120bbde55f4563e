// Package policyfile reads and writes an access policy as YAML.
package policyfile

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"go.yaml.in/yaml/v4"
	"golang.org/x/text/unicode/norm"

	"holdfast/fence"
	"holdfast/internal/base/input"
	"holdfast/internal/state/policy"
)

// MaxBytes is the size of the largest file.
const MaxBytes = 2 * policy.MaxBytes

type file struct {
	RenewalGrace quotaText           `yaml:"renewal-grace,omitempty"`
	LoginTTL     quotaText           `yaml:"login-ttl,omitempty"`
	Roles        map[string][]rule   `yaml:"roles"`
	Identities   map[string]identity `yaml:"identities"`
}

type rule struct {
	Allow list `yaml:"allow,flow"`
	Locks list `yaml:"locks,flow,omitempty"`
	Keys  list `yaml:"keys,flow,omitempty"`
}

type identity struct {
	Roles        list                 `yaml:"roles,flow,omitempty"`
	Certificates list                 `yaml:"certificates,flow,omitempty"`
	Tokens       list                 `yaml:"tokens,omitempty"`
	Password     string               `yaml:"password,omitempty"`
	Passwords    list                 `yaml:"passwords,omitempty"`
	FormerNames  list                 `yaml:"former-names,flow,omitempty"`
	Quotas       map[string]quotaText `yaml:"quotas,omitempty"`
}

// list is a list of strings that may be written as a single one.
type list []string

// UnmarshalYAML implements [yaml.Unmarshaler].
func (l *list) UnmarshalYAML(decode func(any) error) error {
	if one := ""; decode(&one) == nil {
		*l = list{one}
		return nil
	}
	return decode((*[]string)(l))
}

type quotaText string

// MarshalYAML implements [yaml.Marshaler]. It leaves numbers unquoted.
func (q quotaText) MarshalYAML() (any, error) {
	return &yaml.Node{Kind: yaml.ScalarNode, Value: string(q)}, nil
}

// Draft is a well-formed file whose passwords are not hashed yet, which is slow.
type Draft struct {
	// Outline is the policy with a stand-in for each password that is not hashed.
	Outline *policy.Policy

	file    file
	layout  layout
	printed bool // the text is exactly what [Format] prints
}

// Parse is [Read] and [Draft.Finish].
func Parse(text string, previous *policy.Policy) (*policy.Policy, error) {
	d, err := Read(text)
	if err != nil {
		return nil, err
	}
	return d.Finish(context.Background(), previous, HashOptions{})
}

// Read decodes a file and checks its form. [Draft.Check] judges its content.
func Read(text string) (*Draft, error) {
	f, l, err := decode(text)
	if err != nil {
		return nil, err
	}
	d := &Draft{file: f, layout: l}
	doc, err := f.document()
	if err != nil {
		return nil, err
	}
	if d.Outline, err = compile(doc); err != nil {
		return nil, err
	}
	again, _ := encode(f)
	d.printed = again == text
	return d, nil
}

func compile(doc policy.Document) (*policy.Policy, error) {
	stored, err := json.Marshal(doc)
	if err != nil {
		return nil, err
	}
	return policy.Compile(string(stored))
}

func (f file) document() (doc policy.Document, err error) {
	doc = policy.Document{Roles: map[string][]policy.Rule{}, Identities: map[string]policy.IdentitySpec{}}
	if doc.RenewalGrace, err = parseSetting("renewal-grace", f.RenewalGrace); err != nil {
		return doc, err
	}
	if doc.LoginTTL, err = parseSetting("login-ttl", f.LoginTTL); err != nil {
		return doc, err
	}
	for _, name := range slices.Sorted(maps.Keys(f.Roles)) {
		doc.Roles[name] = make([]policy.Rule, len(f.Roles[name]))
		for i, r := range f.Roles[name] {
			if doc.Roles[name][i], err = r.normalized(); err != nil {
				return doc, fmt.Errorf("role %.64q: rule %d: %w", name, i+1, err)
			}
		}
	}
	for _, name := range slices.Sorted(maps.Keys(f.Identities)) {
		if doc.Identities[name], err = f.Identities[name].spec(); err != nil {
			return doc, fmt.Errorf("identity %.64q: %w", name, err)
		}
	}
	return doc, nil
}

func parseSetting(name string, text quotaText) (*time.Duration, error) {
	if text == "" {
		return nil, nil
	}
	d, err := input.Duration(string(text))
	if err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	return &d, nil
}

// words splits items that cannot contain a separator, as in "allow: lock, write".
func (l list) words() (words []string) {
	for _, item := range l {
		words = append(words, input.Fields(item)...)
	}
	return words
}

func (r rule) normalized() (policy.Rule, error) {
	out := policy.Rule{Keys: r.Keys}
	for _, right := range r.Allow.words() {
		out.Allow = append(out.Allow, strings.ToLower(right))
	}
	for _, prefix := range r.Locks {
		prefix = norm.NFC.String(prefix)
		if err := fence.ValidateLockName(prefix); err != nil && prefix != "" {
			return out, err
		}
		out.Locks = append(out.Locks, prefix)
	}
	return out, nil
}

// passwords returns the passwords of both fields as they are written.
func (i identity) passwords() []string {
	return slices.DeleteFunc(append([]string{i.Password}, i.Passwords...), func(p string) bool { return p == "" })
}

func (i identity) spec() (spec policy.IdentitySpec, err error) {
	spec = policy.IdentitySpec{Roles: i.Roles.words(), Certificates: i.Certificates, FormerNames: i.FormerNames.words(), Quotas: map[string]int64{}}
	for _, token := range i.Tokens {
		if token, err = hashToken(input.Trim(token)); err != nil {
			return spec, err
		}
		spec.Tokens = append(spec.Tokens, token)
	}
	for _, name := range slices.Sorted(maps.Keys(i.Quotas)) {
		q, err := policy.ParseQuota(name)
		if err != nil {
			return spec, err
		}
		if spec.Quotas[name], err = parseLimit(q, string(i.Quotas[name])); err != nil {
			return spec, fmt.Errorf("quota %s: %w", name, err)
		}
	}
	passwords, fields := i.passwords(), []*string{&spec.Password, &spec.SecondPassword}
	switch {
	case len(passwords) > len(fields):
		return spec, fmt.Errorf("it has %d passwords: want one, or two during a rotation", len(passwords))
	case len(passwords) == 2 && passwords[0] == passwords[1]:
		return spec, errors.New("its two passwords are the same")
	}
	for n, password := range passwords {
		if *fields[n] = password; !isHashed(password) {
			*fields[n] = policy.Password{Iterations: policy.Iterations}.String()
		}
	}
	return spec, nil
}

func parseLimit(q policy.Quota, text string) (int64, error) {
	switch {
	case q.IsDuration():
		d, err := input.Duration(text)
		return int64(d), err
	case q == policy.StoredBytes:
		return input.Size(text)
	}
	return input.Int(text)
}
