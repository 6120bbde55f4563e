//go:build integration && linux

package ormtest

import "slices"

// starterCases adapts the cases to Spring's starter. It fences code that was written without
// a gate, so a current holder gets what the plain driver does.
func starterCases(all []testCase) []testCase {
	asDriver := map[string]outcome{
		"caught failed statement":        committed(""),
		"block rolls back":               committed(""),
		"block replaces its transaction": committed("b"),
		"block commits":                  committed("a b"),
		"nothing stays in the session":   committed("a"),
		// Only a transaction that carries its token, behind the pooler, knows that it was aborted.
		"terminated session": fails("", "aborted", "other"),
	}
	for i := range all {
		c := &all[i]
		if want, ok := asDriver[c.name]; ok {
			c.want = want
		}
		// The starter arms before its first statement, and so meets the missing standby there.
		if slices.Contains(c.databases, noStandby) && c.command == "" {
			c.meanwhile, c.want = nil, fails("standby", "unknown", "undrained")
		}
	}
	return all
}
