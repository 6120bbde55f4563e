package main

import (
	"regexp"
	"slices"
	"strings"
)

// A suite is the test runner of another language, which one Go test or make target starts.
// Its parts are the tests, classes or files that can run alone.
type suite struct {
	// failure matches a line that reports a failure. Its group has the part, if the line names one.
	failure *regexp.Regexp
	// testFile matches the path of a file with tests. Its group has the part.
	testFile *regexp.Regexp
	limit    func(c *command, parts []string)
}

var suites = map[string]suite{
	"clients/python": {
		failure:  regexp.MustCompile(`^\s*(?:FAILED|ERROR) (tests/\w+\.py(?:::\w+)*)`),
		testFile: regexp.MustCompile(`^clients/python/(tests/test_\w+\.py)$`),
		limit: func(c *command, parts []string) {
			c.env = append(c.env, "PYTEST_ADDOPTS="+strings.Join(parts, " "))
		},
	},
	"clients/java": {
		failure:  regexp.MustCompile(`Tests run: .*<<< \w+! -+ in [a-z.\d]+(\w+)`),
		testFile: regexp.MustCompile(`^clients/java/.*/src/test/.*/(\w+Test)\.java$`),
		limit: func(c *command, parts []string) {
			c.args = append(c.args, "-mvn=verify -Dsurefire.failIfNoSpecifiedTests=false -Dtest="+strings.Join(parts, ","))
		},
	},
	// npm test asks for TAP unless it writes to a terminal. The default reporter names no file until all tests have ended.
	"test-node": {
		failure:  regexp.MustCompile(`^\s*location: '(?:.*/clients/node/(test/[\w/-]+\.test\.mjs))?`),
		testFile: regexp.MustCompile(`^clients/node/(test/[\w/-]+\.test\.mjs)$`),
		limit: func(c *command, parts []string) {
			c.args = append(c.args, "HOLDFAST_TEST_FILES="+strings.Join(parts, " "))
		},
	},
}

// limitedTo returns the command for only some of its Go tests, or some parts of its suite.
// It reports whether any is left.
func (c command) limitedTo(names []string) (command, bool) {
	c.args, c.env = slices.Clone(c.args), slices.Clone(c.env)
	if s, isSuite := suites[c.id]; isSuite {
		s.limit(&c, names)
		return c, len(names) > 0
	}
	unnamed := func(test string) bool { return !slices.Contains(names, topLevel(test)) }
	c.tests = slices.DeleteFunc(slices.Clone(c.tests), unnamed)
	c.args = append(c.args, "-run="+anyOf(c.tests)) // the last one counts
	return c, len(c.tests) > 0
}

func topLevel(test string) string {
	name, _, _ := strings.Cut(test, "/")
	return name
}
