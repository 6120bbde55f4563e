// Command scale fills a three-node cluster on this machine with 100,000 sessions
// that hold 1,000,000 locks. With -short it measures memory per lock, the cost and
// latency of an acquire and release as the state grows, a snapshot and a follower restart.
// Otherwise it also measures member replacement, leader failure, backup and a
// restart of all nodes. With -baseline it repeats the short form on an older
// binary. make bench-scale runs it; docs/reference/performance.md has the figures.
//
// The sessions share a few connections (line.go), which batch frames as the Go
// client does and send keepalives every sixth of the TTL and after a leader change.
// A probe (probe.go) keeps acquiring one lock with the Go client; the longest gap
// between its grants is the pause that users would notice.
package main
