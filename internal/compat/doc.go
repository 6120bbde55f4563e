// Package compat tests the two compatibility promises against the released commit,
// which testdata/release names.
//
// The files testdata/surface-*.txt list what programs may rely on: the exported Go
// API, commands and flags, protobuf definitions and metrics. Every line must still
// hold; additions are free. The other files are data that the release stored, and
// must still open. The script record writes all of them, by running these tests
// with -record in a copy of the released commit.
//
// The tests in mixed_test.go build the release from the git history and run it
// beside this tree.
package compat
