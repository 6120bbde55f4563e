// Package oncetest has the tests that hold the server, pglock and memlock to the same rules for
// jobs that run once, and for the options of an acquire.
package oncetest
