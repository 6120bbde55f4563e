// Package pooltest tests how a locker and a SQL gate wait for a busy connection pool. The tests
// are not in the root package, because their SQLite driver would enter every user's go.sum.
package pooltest
