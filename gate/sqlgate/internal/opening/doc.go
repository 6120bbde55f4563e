// Package opening opens the gates of one connection pool one at a time.
//
// Opening a gate probes the database on two connections. Without a queue, as many
// callers as the pool has connections would each take one and wait for a second.
package opening
