package policyfile

import (
	"strings"
	"testing"

	"holdfast/internal/state/policy"
)

func TestFormatCanBeParsedAgain(t *testing.T) {
	const text = `
roles:
  unused:
  "007": [{allow: "Lock, write", locks: ["cafe\u0301", 2024, "a: b"], keys: "*"}]
identities:
  anonymous:
  ann: {roles: 007, tokens: hunter2-0123456789, password: hunter2-pw, quotas: {stored-bytes: 1MiB, max-closing: 2d, locks: 1000}}
`
	p, err := Parse(text, nil)
	if err != nil {
		t.Fatal(err)
	}
	if ann := p.ByName("ann"); !ann.Can(policy.Read, "caf\u00e9/1") || !ann.Can(policy.Write, "2024") || ann.Can(policy.Operate, "2024") || ann.Quotas[policy.StoredBytes] != 1<<20 {
		t.Errorf("stored: %s", p.Stored)
	}
	shown, err := Format(p)
	if err != nil || strings.Contains(shown+p.Stored, "hunter2") {
		t.Fatalf("%s, %v", shown, err)
	}
	if !strings.Contains(shown, "max-closing: 2d\n") || !strings.Contains(shown, "stored-bytes: 1MiB\n") {
		t.Errorf("the quotas lost their units: %s", shown)
	}
	for _, text := range []string{shown, text} {
		if again, err := Parse(text, p); err != nil || again.Stored != p.Stored {
			t.Errorf("%s gives %+v, %v", text, again, err)
		}
	}
}

// The library wraps lines by default, which would upset a diff with an earlier release's output.
func TestFormatKeepsAListOnOneLine(t *testing.T) {
	locks := "locks: [" + strings.Repeat("a", 100) + ", " + strings.Repeat("b", 100) + "]"
	p, err := Parse("roles: {a: [{allow: read, "+locks+"}]}", nil)
	if err != nil {
		t.Fatal(err)
	}
	if shown, err := Format(p); err != nil || !strings.Contains(shown, "\n      "+locks+"\n") {
		t.Errorf("got %s, %v", shown, err)
	}
}

func TestBadFiles(t *testing.T) {
	for _, c := range [][2]string{
		{"# nothing", "is empty"},
		{"roles: {}\n---\nroles: {}", "several YAML documents"},
		{"users: {}", `line 1: unknown field "users": the fields here are roles and identities`},
		{"roles: [a]", "want a mapping"},
		{"roles: {a: [], a: []}", "already defined"},
		{"roles: {a b: []}", "invalid name"},
		{"roles: {a: {allow: read}}", "want a list of rules"},
		{"roles: {a: [{allow: read}]}", "locks or keys"},
		{"roles: {a: [{allow: all, locks: a}]}", `role "a": rule 1: unknown right "all"`},
		{"roles: {a: [{allow: read, locks: [*]}]}", "in quotes"},
		{"roles: {a: [{allow: read, locks: [billing:]}]}", "put one that has a colon or a brace in quotes"},
		{"roles: {a: [{allow: read, locks: team/*/jobs}]}", "invalid prefix"},
		{`roles: {a: [{allow: read, keys: ""}]}`, "invalid prefix"},
		{`roles: {a: [{allow: read, locks: "a\tb"}]}`, "rule 1"},
		{"roles: {a: [{allow: operate, locks: a}]}\nidentities: {anonymous: {roles: a}}", "operate right"},
		{"identities: {a: hunter2}", "want roles, certificates"},
		{"identities: {a: {password: *hunter2}}", "in quotes"},
		{"identities: {a: {password: !!int hunter2}}", "does not fit its YAML tag"},
		{"identities: {a: {password:hunter2}}", "unknown field"},
		{"identities: {a: {roles: b}}", `role "b" is not defined`},
		{"identities: {a: {tokens: hunter2}}", "16 to 512"},
		{"identities: {a: {tokens: 'sha256:12'}}", "malformed token hash"},
		{"identities: {a: {password: '${PASSWORD}'}}", "not expanded"},
		{"identities: {a: {password: 'pbkdf2-sha256:hunter2'}}", "malformed password hash"},
		{"identities: {a: {tokens: hunter2-0123456789}, b: {tokens: hunter2-0123456789}}", `already belongs to "a"`},
		{"identities: {a: {certificates: c}, b: {certificates: c}}", `already belongs to "a"`},
		{"identities: {a: {quotas: {lock: 1}}}", "unknown quota"},
		{"identities: {a: {quotas: {locks: 0}}}", "must be positive"},
		{"identities: {a: {quotas: {locks: }}}", "quota locks"},
		{"identities: {a: {quotas: {max-ttl: 30}}}", "quota max-ttl"},
		{"identities: {a: {passwords: [hunter2-1, hunter2-2, hunter2-3]}}", "3 passwords"},
		{"identities: {a: {password: !secret hunter2-name}}", "YAML tag"},
		{"renewal-grace: -1s", "must not be negative"},
		{"login-ttl: 12", "login-ttl: want a number with its unit"},
		{"roles:\n\ta: []", "line 2: the line is indented with a tab"},
		{"roles:\n\u00a0\u00a0a: []", "line 2: the line has a non-breaking"},
		{"roles:\n  a:\u00a0[]", "line 2: the line has a non-breaking"},
		{"\u200broles: {}", "line 1: the line has an invisible character"},
		{"```yaml\nroles: {}\n```", "line 1: a Markdown code fence"},
		{"roles:\n  a:\n    \u2013 allow: read", "line 3: the list item starts with a dash"},
		{"roles:\n  a:\n    - allow: read\n      locks: billing, web", "one entry, not several"},
		{"roles:\n  a:\n    - allow: read\n      keys:\n        - billing, web", "one entry, not several"},
		{`roles: {a: [{allow: read, locks: "billing, web"}]}`, "one entry, not several"},
		{"roles: {a: [{allow: read, locks: billing web}]}", "one entry, not several"},
		{"roles: {a: [{allow: read, keys: [a,\u00a0b]}]}", "stray space"},
		{"roles: {a: [{allow: read, keys: [\u201ca\u201d]}]}", "stray space, quote"},
		{"roles: {a: [{allow: read, keys: team/.*}]}", "looks like a pattern"},
		{"roles: {a: [{allow: read, keys: '/service/${SCOPE}'}]}", "not expanded"},
		{"identities: {a: {certificates: [CN=billing]}}", "has a label"},
		{"identities: {a: {certificates: ['DNS:billing']}}", "has a label"},
		{"identities: {a: {certificates: [billing.pem]}}", "looks like a file"},
		{"identities: {a: {certificates: 'a, b'}}", "one entry, not several"},
		{"identities: {a: {certificates: '*'}}", "is no pattern"},
		{strings.Repeat(" ", MaxBytes+1), "at most"},
	} {
		if _, err := Parse(c[0], nil); err == nil || !strings.Contains(err.Error(), c[1]) || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%.80s: got %v, want %q and no secret", c[0], err, c[1])
		}
	}
}
