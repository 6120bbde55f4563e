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

// jpaCases adapts them to Hibernate too. After a failed flush, Spring reports only the rollback.
func jpaCases(all []testCase) []testCase {
	all = starterCases(all)
	for i := range all {
		c := &all[i]
		if c.name == "caught refusal" || c.name == "idle limit, then caught writes" {
			c.want.kinds = append(slices.Clone(c.want.kinds), "other")
			c.want.mentions += "|rollback-only"
		}
	}
	return all
}

// starterMySQLCases does the same for MySQL. A joined connection stays fenced after its
// transaction has ended, so the starter has no reason to refuse the statements that follow.
func starterMySQLCases(all []mysqlCase) []mysqlCase {
	returnsOrStale := endedOrStale
	returnsOrStale.mayReturn = true
	asDriver := map[string]outcome{
		"caught deadlock":                      committed("c"),
		"caught deadlock in a batch":           returnsOrStale,
		"truncate, then a takeover":            stale.leaving("a"),
		"nested transaction across a takeover": stale.leaving("a"),
		"block commits":                        committed("a b"),
		"block begins":                         committed("a b"),
		"block rolls back":                     committed("b"),
		"gate that cannot be joined":           committed("a"), // it lacks only a block's procedure
		// The starter reports the takeover, and promises nothing about the statement under way.
		"killed after the seal":    stale,
		"lost reply to the commit": stale.leaving("a"),
	}
	for i := range all {
		c := &all[i]
		if want, ok := asDriver[c.name]; ok {
			c.want = want
		}
	}
	// These find the connection by a row that only a fenced block writes.
	return slices.DeleteFunc(all, func(c mysqlCase) bool {
		return c.name == "killed connection" || c.name == "reconnect after a takeover"
	})
}
